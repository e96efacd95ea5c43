#!/bin/sh
# Runs a web server for each site that this worker is given. A site's data is its port.
exec "${DROVER:-../../bin/drover}" worker run site -- sh -c '
	echo "$DROVER_NAME is at http://127.0.0.1:$DROVER_DATA/"
	exec python3 -m http.server --bind 127.0.0.1 --directory public "$DROVER_DATA"'
