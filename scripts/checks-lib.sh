# The environment and the functions of the commands in checks.txt.

. scripts/changes.sh

# A missing program or privilege fails a test instead of skipping it.
export ALL_LANGUAGES=1 ALL_NAMESPACES=1 ALL_STORES=1
# Go compiles every library again for each set of flags, so all rows but the race detector's use those of a release.
export CGO_ENABLED=0 GOFLAGS="$(go env GOFLAGS) -trimpath"
# Tools and tests trade memory for less garbage collection. Clusters of processes keep Go's default.
export GOGC=400
# Where .ci/run installs the tools that Debian lacks.
PATH=$PATH:/opt/seaweedfs/bin:/opt/kubernetes/bin:/opt/actionlint/bin

# Long tests log what they measure. With -v, the runner also sees whether all selected tests were skipped.
gotest() {
  local verbose=$VERBOSE
  [[ " $* " != *" -run "* ]] || verbose=-v
  go test -vet=off -count=1 -timeout "$TEST_TIMEOUT" $verbose "$@"
}
e2e() { gotest -exec 'env -u GOGC' ./e2e "$@"; }
fleet() { gotest -exec 'env -u GOGC' ./e2e/fleet "$@" ${FLEET_FLAGS-}; }
race() { (export $(make -s race-env) && gotest -exec 'env -u GOGC -u GOEXPERIMENT' $(make -s race-flags) "$@"); }

if [[ $TIER == long ]]; then TEST_TIMEOUT=$((90 * SLOW))m VERBOSE=-v; else TEST_TIMEOUT=$((30 * SLOW))m VERBOSE=; fi

# test_changes runs the short tests of the changed packages, and the tests that read the whole tree. Like `make test`,
# it skips those whose programs are missing.
test_changes() {
  local base list
  if [[ $SELECTED == *" unit.2 "* && $SELECTED == *" race-short.1 "* ]]; then
    echo "The tier code runs these tests."
    return
  fi
  base=$(change_base)
  list=$(changed_packages "$base")
  echo "The change begins after $base."
  unset ALL_LANGUAGES ALL_NAMESPACES ALL_STORES
  gotest -short -p 4 $(grep -x ./node <<<"$list") $list ./internal/testkit/{archtest,pagetest}
}

# compile_tests [FLAG...] PACKAGE... fills the build cache for `go test`, and neither links nor runs anything.
compile_tests() { go list -export -test "$@" >/dev/null; }

# first_seed N prints the first seed of this piece, if each piece has N seeds.
first_seed() { echo $(((PIECE - 1) * $1 + 1)); }

# share PACKAGE PATTERN EXCEPT prints a pattern for this piece's share of the package's matching tests.
share() {
  echo "^($(test_names "$1"/*_test.go | grep -E "$2" | grep -Ev "$3" | sed -n "$PIECE~${PIECES}p" | paste -sd'|'))\$"
}

# The longest tests of e2e and packaging run only in their own rows.
own_rows='TestLong(Aging|EncryptedBackup|Balance|Alerts|Soak|Followers|LargeMove|LargeSplit|RollingRestart|ZoneLoss)'
own_rows+='|TestLongWorkers|TestLongDeployBehindTheRouter'
long_package_tests='TestOperatePage|TestSameBytes'
older_releases='864952a8 3e348fd8 bf97e771 4072222 228b8c0 0866833 e9a7720' # v0.8.0 to v0.2.0

# In CI, the race detector covers raced_packages, except for unraced_tests. The tests that run without it are derived
# as the complement, so a new package or test needs no registration.
raced_packages() {
  # These have little concurrency, or take minutes under it.
  local except='/internal/(cli|config|testkit|base/(sys|admission)|net/mapframe|service/module|strategy/runner)'
  except+='|/internal/(encoding/(codec|jsonscan|snapshotfile)|simulator/(answers|search|workload))'
  # These start no goroutine.
  except+='|/internal/(api/(spec|wire)|base/(buildinfo|digest|redact|savedtext|secretfile|selector|tomldoc|trust))$'
  except+='|/internal/(entity/export|net/pki|datamodel/contract|storage/flat|placement/scheduler/spread)$'
  except+='|/internal/simulator/(queueing|trace)$'
  # The tests of postgres wait for two minutes, so they start first.
  go list ./internal/storage/postgres ./internal/... ./router ./client | grep -Ev "$except" |
    grep -vxFf <(compute_packages)
}
# These repeat one scenario for many faults, seeds or shards, or process megabytes.
unraced_tests='Test(EachCallFails|FlippedBit|TornRecord|TornNodeLog|AnyDamageHeals|MissingLog|DamagedLog'
unraced_tests+='|DamageInALargeRowIsFoundAndRepaired|LogOnABadDisk|DamageLosesNoEntryInSilence|TornWriteIsNoDamage'
unraced_tests+='|LostPartOfTheLogEndsTheStart|NoChangeCostsTheQuorum|NoJumpLosesAnAlarm|ManyShardsRest'
unraced_tests+='|InheritedConfig|IgnoredCapacity|ReleasedBuiltinIsFoundByDigest|TornEnd|FlippedBits|ReplayIsTheSame'
unraced_tests+='|LargeAnswers|NewBuiltinWaitsForActivation|ReplyLimitIsTheSameEverywhere'
unraced_tests+='|StandbyTakesOverTheLargestRecord)'

# unraced_tests_of PACKAGE... runs their unraced_tests, and the tests that a build constraint hides from the detector.
unraced_tests_of() {
  local files tests
  files=$(go list -f '{{.Dir}}' "$@" | xargs -d '\n' realpath --relative-to=. | sed 's|.*|:(glob)&/*_test.go|')
  tests=$({ echo "$unraced_tests"; test_names $(git grep --untracked -l '^//go:build.*!race' -- $files); } |
    paste -sd'|')
  gotest -p 4 -run "^($tests)\$" \
    $(git grep --untracked -lE "^func ($tests)\(" -- $files | sed 's|\(.*\)/.*|./\1|' | uniq)
}

compute_packages() {
  go list ./host/internal/... ./internal/placement/{coordinator,insync,load,metadata,session} \
    ./internal/cluster/{bootstrap,raftaddr} \
    ./internal/{protocol,protocol/decision,encoding/jsonvalue,entity/region,storage/replication,strategy/rollout}
}

# other_packages prints the packages that no other row of CI covers, the slowest first.
other_packages() {
  go list ./node ./internal/cli ./host ./host/harness ./... |
    grep -vxFf <(raced_packages; compute_packages
      go list ./internal/testkit/faultsim ./e2e ./e2e/fleet ./packaging/...)
}

# The Go release of `make dist` and of the race detector. The other rows use the installed one.
release_go=$(<scripts/release-toolchain.txt)

# http_and_json_packages prints the packages that import either library, the parts that differ most between Go releases.
# It leaves out raced_packages, all of whose tests use release_go already.
http_and_json_packages() {
  go list -f '{{.ImportPath}} {{join .Imports " "}} ' ./internal/cli ./... |
    awk '/ (net\/http|encoding\/json) / { print $1 }' | grep -vxFf <(raced_packages)
}

# Module bytes depend on the Go release: with another one there is nothing to compare, which is an error in CI.
verify_wasm() {
  if [[ ${CI-} ]] || grep -qx "toolchain=$(go env GOVERSION)" strategies/build.sh; then
    make verify-wasm
  else
    echo "NOT CHECKED: the committed modules in Go, which strategies/build.sh builds with another release of Go"
    plugins-examples/build.sh verify
  fi
}

# A machine that is a container itself may run no others. Outside CI, the package is then built but not installed.
packages() {
  if [[ $TIER == long || ${CI-} ]] || ALL_CONTAINERS=1 gotest ./packaging -run TestComputerBoots; then
    make packages TEST_FLAGS="-count=1 -exec 'env -u GOGC'" PACKAGES_FLAGS="$VERBOSE ${*@Q}"
  else
    echo "NOT CHECKED: the installation of packages, because no container boots on this machine"
    (cd packaging/schema && gotest ./...)
    make dist VERSION=v0.0.0-ci TARGETS=linux/amd64
  fi
}
