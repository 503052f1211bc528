# Tries snapkit with the latest release of Nomad. If it fails, follow "A new Nomad release" in docs/maintenance.md.
name: New Nomad release

on:
  schedule:
    - cron: "23 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  upgrade:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    defaults:
      run:
        shell: bash # This adds pipefail.
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.12"
      - run: python -m pip install -c constraints.txt -e ".[test]"
      - name: Download the release of the tests, and the latest one
        run: |
          download() (
            mkdir "$RUNNER_TEMP/$1"
            cd "$RUNNER_TEMP/$1"
            archive=nomad_$2_linux_amd64.zip
            sums=nomad_$2_SHA256SUMS
            curl -fsS --retry 3 --remote-name-all "https://releases.hashicorp.com/nomad/$2/"{"$archive","$sums"}
            sha256sum --check --ignore-missing "$sums"
            unzip -q "$archive" nomad
          )
          older=$(python -c 'from tests.support.agents import RELEASES; print(RELEASES[0])')
          api=https://api.releases.hashicorp.com/v1/releases/nomad
          latest=$(curl -fsS --retry 3 "$api/latest?license_class=oss" | jq -er .version)
          download older "$older"
          download latest "$latest"
      - name: Upgrade a cluster, and restore it
        # Nomad's client needs root.
        run: sudo "$(command -v python)" -m tests.tools.new_release "$RUNNER_TEMP/latest/nomad" --from "$RUNNER_TEMP/older/nomad"
