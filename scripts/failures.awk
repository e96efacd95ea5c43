# Prints the names of the failed tests and packages in a log, and then the first errors. If the log has none in the
# format of Go or Node.js, it prints the last lines.
/^ *--- FAIL|^FAIL\t|^ *✖ |^ *not ok / { if (!seen[$0]++ && ++names <= 15) print; context = 0 }
/Error Trace:|^panic: |^fatal error: |^WARNING: DATA RACE|^ *[A-Za-z]*Error( \[.*\])?: [^ ]/ { context = 12 }
$1 == "Messages:" && context == 0 { context = 1 }
context > 0 { context--; errors[++n] = $0; if ($1 == "Test:") context = 0; next }
# An error of t.Error looks like a log line, so the last one before a failure stands for it.
/^ *--- FAIL/ && logged != "" { errors[++n] = logged }
/^ *--- |^ok |^FAIL/ { logged = "" }
/\.go:[0-9]+(:[0-9]+)?: [^ ]/ { logged = $0; if ($0 ~ /^[^ ]/) { errors[++n] = $0; logged = "" } }
{ last[NR % 15] = $0 }
END {
  if (names > 15) print "and " names - 15 " more"
  for (i = 1; i <= n && i <= 30; i++) print errors[i]
  if (n == 0) for (i = NR - 14; i <= NR; i++) if (i > 0) print last[i % 15]
}
