# Reads checks.txt, whose header explains the format, and refuses a mistake with its line. It prints these lines:
#
#   covers ROW PATHSPEC...
#   uses ROW PATHSPEC...
#   piece TURN ID TIERS MACHINE BUDGET PIECE PIECES COMMAND
#
# TURN counts a row's nightly pieces from 1, and is 0 for the others.

function refuse(why) {
  print "scripts/checks.txt:" NR ": " why >"/dev/stderr"
  refused = 1
  exit 2
}

function end_row() {
  if (row && !pieces) refuse("row " row " has no piece: indent one below it")
}

# paths returns the fields from the second on, with each set replaced by its paths.
function paths(    i, text) {
  if (NF < 2) refuse("name at least one path")
  for (i = 2; i <= NF; i++) {
    if ($i ~ /^@/ && !($i in sets)) refuse("define " $i " above its first use")
    text = text " " ($i in sets ? sets[$i] : $i)
  }
  return text
}

{ sub(/\r$/, "") }
/^[ \t]*(#|$)/ { next }

{
  while (sub(/\\$/, "")) {
    if ((getline more) <= 0) refuse("continue the command on the next line, or remove the backslash")
    gsub(/^[ \t]+|\r$/, "", more)
    $0 = $0 more
  }
}

/^@/ {
  text = paths()
  sets[$1] = sets[$1] text
  next
}

/^[^ \t]/ {
  end_row()
  row = $1
  pieces = turns = 0
  if (row !~ /^[a-z][a-z0-9-]*$/ || row in rows) refuse("give the row a unique name of a-z, 0-9 and hyphens")
  if (row ~ /^(quick|gate|changed|release|nightly|all)$/) refuse("that name selects a tier: indent a piece")
  rows[row]
  next
}

!row { refuse("begin a row above this line") }

$1 == "covers:" || $1 == "uses:" {
  print substr($1, 1, length($1) - 1), row paths()
  next
}

{
  tiers = $1
  machine = $2
  budget = $3
  count = $4 ~ /^[0-9]+x$/ ? $4 + 0 : 1
  if (tiers "," !~ /^((quick|gate|changed|release|nightly),)+$/) {
    refuse("begin a piece with its tiers: quick, gate, changed, release or nightly")
  }
  if (machine !~ /^(first|alone|shared|idle)$/) refuse("write first, alone, shared or idle after the tiers")
  if (budget !~ /^([1-9][0-9]*|-)$/) refuse("write the budget in seconds, or -, before the command")
  sub(/^[ \t]+[^ \t]+[ \t]+[^ \t]+[ \t]+[^ \t]+[ \t]*([0-9]+x[ \t]+)?/, "")
  if (!count || !NF) refuse("give the piece a command, and a count above 0")
  for (i = 1; i <= count; i++) {
    pieces++
    turn = tiers == "nightly" ? ++turns : 0
    print "piece", turn, row "." pieces, tiers, machine, budget, i, count, $0
  }
}

END { if (!refused) end_row() }
