import { DROVER, startCluster } from "./cluster.js";

const machines = await startCluster();
const api = `127.0.0.1:${machines[0].api}`;
console.log(`Open two of these pages, and type:
${machines.map(({ proxy }) => `  http://127.0.0.1:${proxy}/#notes`).join("\n")}

Then drain the node of the server that they name, or swap the strategy:
  ${DROVER} cluster drain NAME --address ${api}
  ${DROVER} strategy swap doc builtin:leastshard --address ${api}

The dashboard is at http://${api}/ui
Ctrl-C stops everything, and deletes the documents.`);
