# The first piece of some long rows. Those that check recovery times are left out, because they need a quiet machine.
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
        ["test", "release-go-all", "race-node", "race-cli", "race", "statements", "state", "upgrade", "bank",
        "sim-cluster", "sim", "model", "search", "metering", "fuzz"]
