"""The commands that replace the allocations of service and system jobs after a lock-out, one at a time.

`nomad job restart -reschedule` can't do that. It fails as soon as a placement does, and Nomad tries one while the old
allocation still holds its static port or its memory. It also starts over each time, and Nomad 1.4 lacks it.

The shell function reads the job's allocations once a second. It stops the oldest only when the previous one has ended,
and as many run as before. Nomad does not replace a stopped system allocation, so the function evaluates the job. With
an index and a count, a second paste goes on where the first one ended, and does not pass a missing replacement.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from snapkit._internal.display.shell import shell_line

_FUNCTION = """\
replace_allocations() (
  job=$2 before=$3 wanted=$4 id=none seen= said= tries=0
  export NOMAD_NAMESPACE="$1"
  while [ $((tries += 1)) -le 300 ]; do
    all=$(nomad job allocs -t '{{range .}}{{println .CreateIndex .ID .DesiredStatus .ClientStatus}}{{end}}' -- "$job") || exit
    live=$(echo "$all" | awk '/ run (pending|running)$/' | sort -n)
    running=$(echo "$live" | awk '/running/ {n++} END {print n + 0}')
    before=${before:-$(echo "$live" | awk '{n = $1} END {print n + 1}')}
    wanted=${wanted:-$(echo "$live" | awk 'NF {n++} END {print n + 0}')}
    if echo "$all" | grep -Eq "$id .* (pending|running)"; then
      state="waiting for the end of allocation $id"
    elif [ "$running" -lt "$wanted" ]; then
      state="waiting, because $running of $wanted allocations run"
      [ "$all" = "$seen" ] || nomad job eval -detach -- "$job" >/dev/null || exit
      seen=$all
    else
      id=$(echo "$live" | awk -v before="$before" 'NR == 1 && $1 < before + 0 {print $2}')
      [ -n "$id" ] || { echo "$job: no old allocation runs"; exit 0; }
      nomad alloc stop -detach "$id" >/dev/null || exit
      state="stopped allocation $id" wanted=$running tries=0
    fi
    [ "$state" = "$said" ] || echo "$job: $state"
    said=$state
    sleep 1
  done
  echo "$job: gave up $state. Find the cause in the status of the job before you go on." >&2
  exit 1
)"""  # noqa: E501


class JobToReplace(NamedTuple):
    namespace: str
    job: str
    before: int  # the Raft index from which an allocation is new
    running: int  # the number of allocations that have to run before one is stopped


def replace_commands(jobs: Iterable[JobToReplace] | None = None) -> str:
    """Return one block that stops at the first error. Without `jobs`, it replaces all allocations of the job `$JOB`."""
    calls = ['replace_allocations "${NAMESPACE:?}" "${JOB:?}"']
    if jobs is not None:
        calls = [shell_line(["replace_allocations", *map(str, job)]) for job in jobs]
    return _FUNCTION + "\n" + " &&\n".join(calls)
