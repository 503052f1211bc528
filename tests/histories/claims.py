"""Collects the claims that were checked, and reports the wrong ones."""

from collections import Counter
from dataclasses import dataclass, field


@dataclass
class Fault:
    invariant: str
    text: str
    operations: list  # those that touched the object


@dataclass
class Claims:
    checked: Counter = field(default_factory=Counter)
    faults: list = field(default_factory=list)
    gaps: Counter = field(default_factory=Counter)  # writes that snapshots can't show, by the name of the gap

    def check(self, invariant, is_true, text, operations=()):
        self.checked[invariant] += 1
        if not is_true:
            self.faults.append(Fault(invariant, text, list(operations)))
        return is_true

    def report(self):
        wrong = Counter(fault.invariant for fault in self.faults)
        lines = [f"{name:44} {count:5} checked {wrong[name]:3} wrong" for name, count in sorted(self.checked.items())]
        lines += [f"known gap: {name} ({count})" for name, count in self.gaps.items()]
        for fault in self.faults:
            lines.append(f"WRONG {fault.invariant}: {fault.text[:300]}")
            lines += [f"    {operation}" for operation in fault.operations[-6:]]
        return "\n".join(lines)
