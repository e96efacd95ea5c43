name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions: {}

concurrency:
  group: ci-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  tiers:
    permissions:
      contents: read
    uses: ./.github/workflows/checks.yml
    with:
      checks: '["gate", "changed:1/4", "changed:2/4", "changed:3/4", "changed:4/4"]'
      cache: true
