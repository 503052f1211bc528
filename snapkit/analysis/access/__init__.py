"""Answers who has which permissions, and who could have done something.

A policy has rules. Each rule grants capabilities, such as `submit-job`, to names in a scope, such as the namespaces
`prod-*`. A level, such as `write`, stands for several capabilities.
"""
