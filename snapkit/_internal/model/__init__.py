"""Nomad's objects as typed structs, for the records of a snapshot and for the responses of the API.

A struct has the fields that snapkit decides by, with Nomad's names. A missing field has Go's zero value, so an empty
ID or status means unknown. Each rule of Nomad is one property, named after its Go method.

A large cluster has 100,000 allocations, and most are healthy. So nested fields stay packed until a property needs
them: `Annotated[msgspec.Raw, TYPE]` is such a field, with the type of its content. `gc=False` disables garbage
collector tracking, which is safe because the objects have no reference cycles.
"""
