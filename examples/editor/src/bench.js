// Compares Drover with nginx and HAProxy. Arguments choose among: drover nginx haproxy plain. See README.md.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import * as cluster from "./cluster.js";
import { createTable } from "./store.js";
import { measure } from "./visitors.js";

const { answers, directory, freePort, run, start, startHAProxy, startNode, startServer, stop, write } = cluster;

/** Waits between the steps of an event. */
const wait = (ms) => sleep(ms * Number(process.env.WAIT_FACTOR ?? 1));

const nginxConfig = (port, servers) =>
  write(
    "nginx.conf",
    `daemon off; pid ${directory}/nginx.pid; error_log stderr crit; events { worker_connections 1000; }
    http {
      access_log off;
      map $http_upgrade $upgrade { default upgrade; "" ""; }
      upstream docs {
        hash $uri consistent; keepalive 64;
        ${servers.map((server) => `server 127.0.0.1:${server.port};`).join(" ")}
      }
      server {
        listen 127.0.0.1:${port};
        location / {
          proxy_pass http://docs; proxy_http_version 1.1; proxy_read_timeout 5s;
          proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $upgrade;
        }
      }
    }`,
  );

const haproxyConfig = (port, servers) =>
  `listen docs
      bind 127.0.0.1:${port}
      mode http
      timeout connect 2s
      timeout check 2s
      timeout client 5m
      timeout server 5m
      option httpchk
      option redispatch
      balance uri
      hash-type consistent
      stick-table type string len 64 size 100k expire 10m
      stick on path
      default-server check inter 500ms fall 2 on-marked-down shutdown-sessions
      ${servers.map((server) => `server ${server.name} 127.0.0.1:${server.port}`).join("\n")}\n`;

// Each starts in front of the servers a and b. add is called after a server has started, and remove before it is
// stopped on purpose. Clients connect to ports.
const proxies = {
  async drover([a, b]) {
    await Promise.all([startNode(a, a), startNode(b, a)]);
    const ports = [a.proxy, b.proxy]; // the nodes that a load balancer would use; c gets clients only through them
    async function add(machine) {
      await startNode(machine, machine === a ? b : a);
      if (machine === a || machine === b) ports.splice(machine === a ? 0 : 1, 0, machine.proxy);
    }
    async function remove(machine) {
      if (ports.includes(machine.proxy)) ports.splice(ports.indexOf(machine.proxy), 1);
      await sleep(1000);
      await stop(machine.node);
    }
    return { ports, add, remove };
  },
  async nginx(machines) {
    const [a, b] = machines;
    const nginx = start("nginx", ["-c", nginxConfig(a.proxy, [a, b])]);
    function reload(servers) {
      nginxConfig(a.proxy, servers);
      nginx.kill("SIGHUP");
      return sleep(1000);
    }
    const remove = (machine) => reload(machines.filter((other) => other !== machine));
    return { ports: [a.proxy], add: () => reload(machines), remove };
  },
  async haproxy(machines) {
    const ports = [machines[0].proxy];
    const { command } = startHAProxy(haproxyConfig(ports[0], machines));
    return {
      ports,
      add: ({ name }) => command(`set server docs/${name} state ready; enable health docs/${name}`),
      // A failed health check would cut the requests that the stopping server is finishing.
      remove: ({ name }) => command(`disable health docs/${name}; set server docs/${name} state drain`),
    };
  },
};

async function underEvents(name) {
  await createTable();
  const [a, b, c] = await cluster.newMachines();
  await Promise.all([a, b].map(startServer));
  const { ports, add, remove } = await proxies[name]([a, b, c]);
  await answers(ports[0], "/docs/ready?seconds=0");
  const signal = (machine, name) => [machine.server, machine.node].map((child) => child?.kill(name));
  async function bringUp(machine, thenWait) {
    await startServer(machine);
    await add(machine);
    await wait(thenWait);
  }
  const events = {
    "scale-out": () => bringUp(c, 120_000),
    async deploy() {
      for (const machine of [a, b, c]) {
        await remove(machine);
        await stop(machine.server);
        await bringUp(machine, 15_000);
      }
    },
    async kill() {
      signal(c, "SIGKILL");
      await wait(8000);
      await bringUp(c, 15_000);
    },
    async pause() {
      signal(b, "SIGSTOP");
      await wait(10_000);
      signal(b, "SIGCONT");
      await wait(15_000);
    },
  };
  const rows = {};
  for (const [event, action] of Object.entries(events)) {
    const reachable = event === "pause" ? ports.slice(0, 1) : ports;
    rows[`${name}, ${event}`] = await measure(`${name}-${event}`, reachable, action);
  }
  console.table(rows);
}

/** Returns the processor time of a process in µs. */
function processorTime({ pid }) {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(" ");
  return (Number(fields[13]) + Number(fields[14])) * 10_000;
}

async function plainRequests() {
  const tool = join(directory, "proxy");
  await run("go", ["build", "-o", tool, "../../bench/proxy/main.go"]);
  const [a, b] = await cluster.newMachines();
  const [near, far, nginx, haproxy] = await Promise.all(Array.from({ length: 4 }, freePort));
  start(tool, ["serve", a.port]);
  await Promise.all([startNode(a, a), startNode(b, a, 'roles=["entry"]')]);
  const bare = start(tool, ["forward", near, a.port]);
  const routes = {
    "ReverseProxy, 1 hop": [near, bare],
    "Drover, 1 hop": [a.proxy, a.node],
    "ReverseProxy, 2 hops": [far, bare, start(tool, ["forward", far, near])],
    "Drover, 2 hops": [b.proxy, a.node, b.node],
    nginx: [nginx, start("nginx", ["-c", nginxConfig(nginx, [a]), "-g", "master_process off;"])],
    HAProxy: [haproxy, startHAProxy(haproxyConfig(haproxy, [a])).child],
  };
  // The routes take turns of 3 s. The first round does not count, because the nodes still compile their strategy.
  const rounds = 7;
  const totals = Object.fromEntries(Object.keys(routes).map((name) => [name, { requests: 0, micros: 0 }]));
  for (let round = 0; round <= rounds; round++) {
    for (const [name, [port, ...processes]] of Object.entries(routes)) {
      const used = () => processes.map(processorTime).reduce((x, y) => x + y);
      await answers(port, "/docs/0");
      const before = used();
      const requests = Number(await run(tool, ["load", port]));
      if (round > 0) {
        totals[name].requests += requests;
        totals[name].micros += used() - before;
      }
    }
  }
  const rows = {};
  for (const [name, { requests, micros }] of Object.entries(totals)) {
    rows[name] = { perSecond: Math.round(requests / (3 * rounds)), processorMicros: Math.round(micros / requests) };
  }
  console.table(rows);

  const sockets = [];
  async function open() {
    const socket = connect(b.proxy, "127.0.0.1");
    const key = sockets.push(socket);
    socket.write(`GET /docs/${key} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n`);
    const response = String(await once(socket, "data"));
    if (!response.startsWith("HTTP/1.1 101")) throw new Error(`socket ${key}: ${response}`);
  }
  while (sockets.length < Number(process.env.SOCKETS ?? 10_000)) await Promise.all(Array.from({ length: 50 }, open));
  await sleep(3000);
  const peak = ({ node }) => readFileSync(`/proc/${node.pid}/status`, "utf8").match(/VmHWM:\s*(\d+)/)[1] >> 10;
  const held = sockets.filter((socket) => !socket.destroyed).length;
  console.log(`${held} idle sockets: ${peak(b)} MiB on the entry node, ${peak(a)} MiB on the owner`);
  for (const socket of sockets) socket.destroy();
}

const parts = [...Object.keys(proxies), "plain"];
for (const part of process.argv.length > 2 ? process.argv.slice(2) : parts) {
  if (!parts.includes(part)) throw new Error(`unknown part ${part}: choose from ${parts.join(", ")}`);
  await (part === "plain" ? plainRequests() : underEvents(part));
  cluster.stopAll();
}
