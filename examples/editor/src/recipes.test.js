// Runs the configurations and programs that the manual shows, with only their addresses and paths replaced.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { io } from "socket.io-client";
import * as cluster from "./cluster.js";

const { directory, drover, freePort, newMachines, start, startHAProxy, startNode, stopAll, until, write } = cluster;
const manual = readFileSync("../../docs/services/existing-servers.md", "utf8");
const timeout = 120_000;

/** Returns the code blocks of a section. */
function blocks(heading) {
  const section = manual.split(/^##+ /m).find((text) => text.startsWith(`${heading}\n`));
  return [...section.matchAll(/^```\w+\n(.*?)^```/gms)].map((match) => match[1]);
}

const [setup, balancer] = blocks("Set it up");

/** Starts three servers, and their nodes with a recipe's [type.proxy]. */
async function startRecipe(table, startServer) {
  const machines = await newMachines();
  const config = write("recipe.toml", setup.split("[type.proxy]")[0] + table);
  for (const machine of machines) {
    machine.config = config;
    startServer(machine);
    await until(`server ${machine.name}`, () => fetch(`http://127.0.0.1:${machine.port}/`));
  }
  await Promise.all(machines.map((machine) => startNode(machine, machines[0])));
  return machines;
}

test("socket.io: a room's clients meet through any node, also after a drain", { timeout }, async (t) => {
  t.after(stopAll);
  const [table, client, server] = blocks("socket.io");
  const machines = await startRecipe(table, ({ port }) =>
    start(process.execPath, ["--input-type=module", "--eval", server.replace("1234", port)]),
  );
  function connect(room, { proxy }) {
    const socket = new Function("io", "room", `${client.replace("8000", proxy)} return socket;`)(io, room);
    t.after(() => socket.close());
    return socket;
  }
  const rooms = Array.from({ length: 9 }, (_, i) => machines.map((machine) => connect(`room ${i}`, machine)));
  const isUpgraded = (socket) => socket.connected && socket.io.engine.transport.name === "websocket";
  async function chat() {
    await until("WebSockets", async () => rooms.flat().every(isUpgraded));
    for (const [i, [sender, ...others]] of rooms.entries()) {
      const heard = Promise.all(others.map((socket) => once(socket, "chat")));
      sender.emit("chat", i);
      assert.deepEqual(await heard, [[i], [i]]);
    }
  }
  await chat();
  const reconnected = Promise.any(rooms.flat().map((socket) => once(socket.io, "reconnect")));
  await drover(machines[0], "cluster drain a --wait 1m");
  await drover(machines[0], "cluster drain b --wait 1m");
  await reconnected;
  await chat();
});

test("a cache: the origin sends each image once, through any node and HAProxy", { timeout }, async (t) => {
  t.after(stopAll);
  const fetched = [];
  const origin = createServer((request, response) => {
    fetched.push(request.url);
    response.end(request.url);
  });
  await once(origin.listen(await freePort(), "127.0.0.1"), "listening");
  t.after(() => origin.close());
  const [table, site] = blocks("A cache");
  const machines = await startRecipe(table, ({ port }) => {
    const http = site
      .replace("/var/cache/nginx", `${directory}/cache-${port}`)
      .replace("1234", port)
      .replace("10.0.0.9:80", `127.0.0.1:${origin.address().port}`);
    const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path temp;`);
    const main = `daemon off; master_process off; pid ${port}.pid; error_log stderr; events {}`;
    const config = write(`${port}.conf`, `${main} http { access_log off; ${paths.join(" ")} ${http} }`);
    start("nginx", ["-e", "stderr", "-p", directory, "-c", config]);
  });

  const front = await freePort();
  const haproxy = balancer
    .replace(":80\n", `127.0.0.1:${front}\n`)
    .replace(/10.0.0.(\d):8000(.*)8080/g, (_, n, check) => {
      return `127.0.0.1:${machines[n - 1].proxy}${check}${machines[n - 1].api}`;
    });
  const { command } = startHAProxy(haproxy);
  await until("HAProxy's checks", async () => (await command("show stat")).match(/L7OK/g).length === 3);

  const images = Array.from({ length: 9 }, (_, i) => `/img/album/${i}.png`);
  for (const port of [front, ...machines.map(({ proxy }) => proxy)]) {
    for (const image of images) assert.equal(await (await fetch(`http://127.0.0.1:${port}${image}`)).text(), image);
  }
  assert.deepEqual(fetched, images);
});
