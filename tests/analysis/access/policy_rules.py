"""Builds the rules of policies, also at random."""

import json

from hypothesis import strategies as st

NAMESPACES = ("default", "shop", "prod-us", "prod-eu", "prod-db-eu", "test-eu")
PATHS = ("motd", "db/main", "db/keys/a", "db/keys/tls", "db/tls", "db/a/tls", "web/tls")
LEVELS = ("read", "write", "deny")


def namespace(name, level="", capabilities=(), paths=None):
    body = f'policy = "{level}"\n' if level else ""
    body += f"capabilities = {json.dumps(list(capabilities))}\n"
    if paths:
        blocks = [f'path "{path}" {{ capabilities = {json.dumps(each)} }}\n' for path, each in paths.items()]
        body += f"variables {{\n{''.join(blocks)}}}\n"
    return f'namespace "{name}" {{\n{body}}}\n'


BLOCKS = st.builds(
    namespace,
    st.sampled_from(("*", "prod-*", "*-eu", "prod-eu", "shop")),
    st.sampled_from(("", "scale", *LEVELS)),
    st.lists(st.sampled_from(("read-logs", "read-fs", "alloc-exec", "submit-job", "list-jobs")), max_size=2),
    st.dictionaries(
        st.sampled_from(("*", "db/*", "db/keys/*", "*/tls", "db/main")),
        st.lists(st.sampled_from(("list", *LEVELS)), min_size=1, max_size=2),
        max_size=2,
    ),
)
OTHERS = st.builds('{} {{ policy = "{}" }}\n'.format, st.sampled_from(("node", "operator")), st.sampled_from(LEVELS))
