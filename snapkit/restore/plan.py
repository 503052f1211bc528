"""The old path of a module, until its last importer has moved."""

import sys
from importlib import import_module

sys.modules[__name__] = import_module("snapkit.restore.planning.plan")
