#!/bin/sh
# vulncheck.sh COMMAND... runs govulncheck. It exits with 1 for a vulnerability, and with 2 if the check did not run.
"$@" ./...
case $? in
  0) ;;
  3) exit 1 ;;
  *)
    echo "govulncheck DID NOT RUN, so the dependencies are unchecked. If its database is out of reach, use another" \
      "machine, or a copy: make vulncheck VULNDB=file:///PATH" >&2
    exit 2
    ;;
esac
