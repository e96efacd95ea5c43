# Some rows, up to their first nightly piece. Those that check recovery times are left out, because they need a quiet
# machine.
name: Long checks

on:
  schedule:
    - cron: 23 2 * * *
  workflow_dispatch:

permissions: {}

jobs:
  rows:
    if: github.event_name != 'schedule' || github.repository == 'droverhq/drover'
    permissions:
      contents: read
    uses: ./.github/workflows/checks.yml
    with:
      checks: >-
        ["test.3", "test.4", "race.1", "race.2", "race.3", "statements", "state", "upgrade", "bank", "sim-cluster",
        "simulation", "search", "metering", "fuzz"]
