/**
 * Tests of per-user sockets against the real agent. The accounts are fake, and all have this process's uid.
 */
import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { once } from "node:events";
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { refused } from "../../model/outcome.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import { runAgainst } from "../../cli/testing/cli-harness.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { EventsOfAll } from "../../client/streams/events-of-all.ts";
import { followEventsOfOne } from "../../client/streams/events-of-one.ts";
import { createApi } from "../server.ts";
import { accountsIn, lookUpAccounts } from "./accounts.ts";
import { connectionsMax, watchesMax } from "./user-socket.ts";

const uid = process.geteuid?.() ?? 0;
const top = mkdtempSync(join(tmpdir(), "muster-people-"));
const directory = join(top, "people");
const accounts = new Map<string, number>();
let lookUpFails = false;
const lines: LogFields[] = [];
let node: MemoryNode;

function loggerWith(own: LogFields): Logger {
  const write = (message: string, fields?: LogFields) => void lines.push({ message, ...own, ...fields });
  return {
    error: write,
    warn: write,
    info: write,
    debug: write,
    child: (more) => loggerWith({ ...own, ...more }),
  };
}

const usersIn = (path: string) => ({
  directory: path,
  logger: loggerWith({}),
  accounts: {
    lookUp: async () => {
      if (lookUpFails) throw new Error("no server");
      return new Map(accounts);
    },
    pauseMs: 10,
  },
});

const socketOf = (name: string): string => join(directory, `${name}.sock`);
const as = (name: string, text: string) => runAgainst(socketOf(name), text.split(" "));
const holds = (what: string, isSo: () => boolean) => waitFor(what, async () => isSo() || undefined);
const web = { namespace: "shop", name: "web" };

async function grant(caller: Caller): Promise<void> {
  accounts.set(caller.name, uid);
  expect((await node.agent.access.add(caller, { by: "root" })).ok).toBe(true);
  await holds(`${caller.name} has a socket`, () => existsSync(socketOf(caller.name)));
}

/** Calls `use` while the user holds a lock that needs confirmations. */
async function withConfirmedLock(
  name: string,
  use: (confirm: () => Promise<object>) => Promise<void>,
): Promise<void> {
  const { stores } = new MusterClient(socketOf(name));
  const store = { namespace: "shop", name: "jobs" };
  const reading = new AbortController();
  try {
    for await (const line of stores.lock(store, name, reading.signal, { confirm: true }))
      if (line.held)
        return await use(() => stores.confirmLock(store, name, line.holder ?? "", reading.signal));
    throw new Error("the lock was never held");
  } finally {
    reading.abort();
  }
}

/** Opens a stream and resolves once it has started. */
async function follow(
  name: string,
): Promise<{ readonly isOpen: () => boolean; readonly ended: Promise<unknown> }> {
  const socket = connect(socketOf(name)).on("error", () => {});
  socket.write("GET /v1/deployments/shop/web/logs?follow=true HTTP/1.1\r\nHost: muster\r\n\r\n");
  const [head] = await once(socket, "data");
  expect(String(head)).toStartWith("HTTP/1.1 200");
  return { isOpen: () => !socket.destroyed, ended: new Promise((resolve) => socket.on("close", resolve)) };
}

beforeAll(async () => {
  node = await createMemoryNode({ nodes: 3, listen: { users: usersIn(directory) } });
  expect((await node.muster("run web --name web -n shop --wait")).code).toBe(0);
});
afterAll(async () => {
  await node.close();
  expect(readdirSync(directory)).toEqual([".agent"]);
  rmSync(top, { recursive: true });
});

describe("a user's socket", () => {
  test("exists while the account does, and stays while account lookups fail", async () => {
    await node.agent.access.add({ name: "late", role: "viewer" }, { by: "root" });
    expect(readdirSync(directory).toSorted()).toEqual([".agent", "root.sock"]);
    accounts.set("late", uid);
    await holds("the socket exists", () => existsSync(socketOf("late")));
    expect(lstatSync(socketOf("late")).mode & 0o777).toBe(0o600);
    const stream = await follow("late");
    lookUpFails = true;
    accounts.delete("late");
    await holds("the error is logged", () => lines.some(({ reason }) => reason === "no server"));
    expect((await as("late", "ps -n shop")).code).toBe(0);
    lookUpFails = false;
    await stream.ended;
    expect((await as("late", "ps")).errors).toContain("an operator can run: muster access add late");
  });

  test("is recreated if its owner makes it accessible to others", async () => {
    await grant({ name: "open", role: "viewer" });
    const stream = await follow("open");
    chmodSync(socketOf("open"), 0o666);
    await stream.ended;
    await holds(
      "the connection is closed",
      () => ((lstatSync(socketOf("open"), { throwIfNoEntry: false })?.mode ?? 0) & 0o777) === 0o600,
    );
  });

  test("keeps streams when permissions grow, and closes streams and sessions when they shrink", async () => {
    await grant({ name: "ann", role: "viewer", namespaces: ["shop"] });
    const stream = await follow("ann");
    await grant({ name: "ann", role: "editor", namespaces: ["blog", "shop"] });
    const session = await new MusterClient(socketOf("ann")).exec(web, {}, { args: ["cat"], env: [] });
    expect(stream.isOpen()).toBe(true);
    await grant({ name: "ann", role: "editor", namespaces: ["shop"] });
    await stream.ended;
    await expect(session.exitCode).rejects.toThrow();
    const next = await follow("ann");
    await node.agent.access.remove("ann");
    expect(existsSync(socketOf("ann"))).toBe(false);
    await next.ended;
  });

  test("ends streams with an error when the user loses access, so that their commands exit", async () => {
    await grant({ name: "leaver", role: "viewer", namespaces: ["shop"] });
    const client = new MusterClient(socketOf("leaver"));
    const { signal } = new AbortController();
    const streams = [
      followEventsOfOne(client, web, { sinceIndex: 0, signal }),
      new EventsOfAll(client).read({ namespace: "shop", follow: true, signal }),
    ];
    for (const stream of streams) await stream.next();
    await node.agent.access.remove("leaver");
    for (const stream of streams)
      await expect(Array.fromAsync<unknown>(stream)).rejects.toThrow("leaver has no access");
  });

  test("has a connection limit that affects only that user", async () => {
    await grant({ name: "many", role: "viewer" });
    await grant({ name: "other", role: "viewer" });
    const held = [];
    for (let count = 0; count < connectionsMax; count += 1) {
      const socket = connect(socketOf("many"));
      held.push(socket);
      await once(socket, "connect");
    }
    expect((await as("many", "ps")).errors).toContain(`many has ${connectionsMax} connections`);
    expect((await as("many", "exec -n shop web -- cat")).errors).toContain("connections to this agent");
    expect((await as("other", "ps")).code).toBe(0);
    for (const socket of held) socket.destroy();
    await waitFor(
      "a request is accepted again",
      async () => (await as("many", "ps")).code === 0 || undefined,
    );
  });
});

test("a user's watches are limited, and closing one frees a slot", async () => {
  await grant({ name: "keen", role: "viewer" });
  const ends = new AbortController();
  const watch = (name: string, query = "") =>
    fetch(`http://muster/v1/watch${query}`, { unix: socketOf(name), signal: ends.signal });
  expect((await watch("keen", "?kinds=none")).status).toBe(400);
  const held = [];
  for (let count = 0; count <= watchesMax; count += 1) held.push(await watch("keen"));
  expect(held.map(({ status }) => status)).toEqual([...Array(watchesMax).fill(200), 429]);
  expect((await watch("root")).status).toBe(200);
  await held[0]?.body?.cancel();
  await waitFor("a watch slot is free", async () => (await watch("keen")).ok || undefined);
  ends.abort();
});

test("an operator who revokes their own access still gets the response", async () => {
  await grant({ name: "olga", role: "operator" });
  expect(await as("olga", "access rm olga")).toMatchObject({ code: 0 });
  expect(lines.at(-1)).toMatchObject({
    person: "olga",
    request: "DELETE /v1/access",
    target: "olga",
    outcome: "ok",
  });
});

describe("auditing", () => {
  test("the history names the caller, and shows root as user", async () => {
    await grant({ name: "bob", role: "editor", namespaces: ["shop"] });
    for (const [name, text] of [
      ["bob", "run web --name api -e PASSWORD=hunter2 --wait"],
      ["bob", "scale api 2"],
      ["root", "scale api 1"],
      ["bob", "restart api"],
      ["bob", "rollout undo api --to 1"],
    ] as const)
      expect(await as(name, `${text} -n shop`)).toMatchObject({ code: 0 });
    const { out } = await as("bob", "events api -n shop");
    expect(out.match(/(declared|scaled) +(?!to\b)\w+/g)?.map((text) => text.replace(/ +/, " "))).toEqual([
      ...["declared bob", "scaled bob", "scaled user", "declared bob", "declared bob"],
    ]);
  });

  test("the log records changes, container access and a limited number of refusals, but no secrets", async () => {
    await grant({ name: "eve", role: "editor", namespaces: ["shop"] });
    await as("eve", "run web --name db -n shop -e PASSWORD=hunter2 --wait");
    await as("eve", "exec -n shop db -- exit 0 hunter2");
    await as("eve", "exec -n shop none -- exit 0");
    await as("eve", "scale db 0 -n shop");
    await as("eve", "ps -n shop");
    await fetch("http://muster/v1/deployments/blog/db/exec", { unix: socketOf("eve") });
    for (let count = 0; count < 29; count += 1)
      await fetch("http://muster/v1/deployments/blog/db", { unix: socketOf("eve"), method: "DELETE" });
    await node.agent.access.remove("eve");
    await holds("the rest is counted", () => lines.some(({ times }) => times !== undefined));
    const own = lines.filter(({ person: user }) => user === "eve");
    const db = "/v1/deployments/shop/db";
    expect(own.slice(0, 5)).toMatchObject([
      { message: "a user requested a change", request: `PUT ${db}`, outcome: "ok" },
      { message: "a user accessed a container", request: `GET ${db}/exec`, outcome: "ok" },
      { message: "a user accessed a container", outcome: "not-found" },
      { message: "a user requested a change", request: `PUT ${db}/scale`, action: "stop" },
      { message: "a user's request was denied", request: "GET /v1/deployments/blog/db/exec" },
    ]);
    expect([own.length, own.at(-1)?.["times"]]).toEqual([25, 10]);
    expect(JSON.stringify(lines)).not.toContain("hunter2");
  });

  test("a plan is not logged as a change, and a volume removal is logged with the volume's name", async () => {
    await grant({ name: "pia", role: "editor" });
    await runAgainst(socketOf("pia"), ["plan", "-f", "-"], "name: planned\nimage: web\npull: always\n");
    await as("pia", "volume rm planned/data");
    expect(lines.filter(({ person: user }) => user === "pia")).toMatchObject([
      { request: "DELETE /v1/volumes", target: "default/planned/data" },
    ]);
  });

  test("confirmations of a held lock are not logged", async () => {
    await grant({ name: "lou", role: "editor", namespaces: ["shop"] });
    await withConfirmedLock("lou", async (confirm) => {
      await confirm();
      expect(lines.filter(({ person: user }) => user === "lou")).toEqual([]);
    });
  });
});

test("an editor can confirm a lock while the directory cannot determine whether a program owns the store", async () => {
  await grant({ name: "max", role: "editor", namespaces: ["shop"] });
  await withConfirmedLock("max", async (confirm) => {
    using _inspect = spyOn(node.agent.deployments, "inspect").mockResolvedValue(
      refused({ code: "no-quorum", message: "the directory nodes cannot be reached" }),
    );
    expect(await confirm()).toEqual({});
  });
});

describe("the socket directory", () => {
  async function refusalOf(path: string): Promise<unknown> {
    const from = lines.length;
    const api = await createApi(node.agent, { socketPath: join(top, "second"), users: usersIn(path) });
    await api.close(0);
    return lines.slice(from).find(({ reason }) => reason !== undefined)?.["reason"];
  }

  test("cannot be taken over by a second agent", async () => {
    expect(await refusalOf(directory)).toBe(`another agent is using ${directory}`);
    expect((await as("root", "status")).code).toBe(0);
  });

  test("is recreated if it is deleted", async () => {
    rmSync(directory, { recursive: true });
    await holds("root's socket is back", () => existsSync(socketOf("root")));
    expect(await refusalOf(directory)).toBe(`another agent is using ${directory}`);
  });

  test("is rejected if it is behind a symlink, writable by others, or contains other files", async () => {
    const [link, open, used] = [join(top, "link"), join(top, "open"), join(top, "used")];
    for (const path of [open, used]) mkdirSync(path, { mode: 0o755 });
    symlinkSync(used, link);
    chmodSync(open, 0o777);
    writeFileSync(join(used, "file"), "");
    expect(await refusalOf(join(link, "people"))).toBe(`${link} is a link`);
    expect(await refusalOf(join(open, "people"))).toBe(`${open} is writable by users other than root`);
    expect(await refusalOf(used)).toBe(`${used} contains files that Muster did not create`);
    expect([readdirSync(open), readdirSync(used)]).toEqual([[], ["file"]]);
  });
});

test("an account lookup matches only the exact name", async () => {
  expect([...(await lookUpAccounts(["muster-nobody", "root"]))]).toEqual([["root", 0]]);
  expect([
    ...accountsIn("ann:x:7:7::/:\nBob:x:8:8::/:\nann:x:9:9::/:\neve:x::::/:\n", ["ann", "bob", "eve"]),
  ]).toEqual([["ann", 7]]);
});
