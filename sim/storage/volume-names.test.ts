/** Runs each `volume` command with each kind of volume, and with each name that Muster prints for it. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { MemoryCsiStorage } from "../../src/adapters/csi/memory-csi-storage.ts";
import { runCli } from "../../src/cli/run-cli.ts";
import type { CliContext } from "../../src/cli/terminal/console.ts";
import { runAgainst } from "../../src/cli/testing/cli-harness.ts";
import { defined } from "../../src/model/assert.ts";
import { createApi } from "../../src/server/server.ts";
import { createMemoryNode } from "../../test/memory-node.ts";
import { waitFor } from "../../test/wait-for.ts";

const storage = new MemoryCsiStorage();
const node = await createMemoryNode({
  nodes: 3,
  doubles: { csi: ({ name }) => ({ storage, mounts: new Set(), info: { nodeId: name } }) },
});
/** All data is on n2, with second copies on n3. */
const sockets = { n1: node.socketPath, n2: join(node.directory, "n2.sock") };
const second = await createApi(defined(node.world.node(2).agent, "an agent"), { socketPath: sockets.n2 });
afterAll(async () => {
  await second.close(0);
  await node.close();
});

type Machine = keyof typeof sockets;
const terminal = { size: () => ({ columns: 80, rows: 24 }), raw: () => () => {}, onResize: () => () => {} };

/** Returns the exit code and the output, as in `0 shop/db: running`. With `keys`, the command has a terminal. */
async function run(words: string, via: Machine = "n1", keys?: string): Promise<string> {
  const options = keys === undefined ? {} : { terminal };
  const { code, out, errors } = await runAgainst(sockets[via], words.split(" "), keys, options);
  return `${code} ${out}${errors}`;
}

async function apply(namespace: string, ...manifests: readonly string[]): Promise<void> {
  const result = await node.muster(`-n ${namespace} apply -f - --wait`, manifests.join("\n---\n"));
  expect(result).toMatchObject({ code: 0 });
}

const db = (mount: string, fields = "place: {on: [node=n2]}"): string =>
  `{name: db, image: web, stopTimeout: 1s, mounts: [{volume: data, target: /data, ${mount}}], ${fields}}`;

interface Kind {
  readonly manifests: readonly string[];
  /** The results of the commands that do not suit the kind. */
  readonly refusals?: Partial<Record<keyof typeof commands, RegExp>>;
}

/** The arguments after the name, and the result for a volume in use. */
const commands = {
  move: ["--to n2", /already on n2/],
  verify: ["--no-wait", /^0 .*the comparison is requested/],
  forget: ["n2 --dry-run", /^1 .*(n2 is up|has no lost copy on n2)/],
  backup: ["--timeout 1ms", /^4 .*the backup has not finished/s],
  snapshot: ["--name x", /^0 \S+@x: saved data/],
} as const;

const plain = { verify: /^1 .*(has no replicated volumes|is a plain volume)/ };
/** The errors for a volume that Muster does not copy. For the name of its deployment, they are about the deployment. */
const only = (kind: string): NonNullable<Kind["refusals"]> => ({
  move: new RegExp(`^1 .*${kind}`),
  verify: new RegExp(`^1 .*(${kind}|db has no replicated volumes)`),
  forget: new RegExp(`^1 .*(${kind}|n2 is up|db has no known data on n2)`),
  backup: new RegExp(
    `^1 .*(${kind}|covers no data of \\S+/db|no backup contains the network or CSI volume data)`,
    "s",
  ),
  snapshot: new RegExp(`^1 .*(${kind}|db has no volume with data|snapshot of the \\w+ volume data)`),
});

/** Each kind has a namespace of its name. */
const kinds: Record<string, Kind> = {
  replicated: { manifests: [db("", "copies: 2, storage: 64Mi")] },
  "shared-replicated": { manifests: ["{volume: data, copies: 2, storage: 64Mi}", db("shared: true", "")] },
  plain: { manifests: [db("")], refusals: plain },
  "per-replica": { manifests: [db("perReplica: true")], refusals: plain },
  shared: { manifests: [db("shared: true")], refusals: plain },
  cache: { manifests: [db("cache: true")], refusals: only("is a cache") },
  network: {
    manifests: [db("remote: {type: nfs, device: 'nas:/x'}")],
    refusals: only("is a network volume"),
  },
  csi: {
    manifests: [db("csi: {driver: disks}")],
    refusals: only("is a CSI volume"),
  },
  "left-over": { manifests: [db("")], refusals: only("is left over on n2") },
};

beforeAll(async () => {
  await apply(
    "storage",
    "{name: disks, image: web, privileged: true, place: {everywhere: true}, csi: {name: disks}}",
  );
  await run("node cordon n1");
  await run("node cordon n3");
  for (const [namespace, { manifests }] of Object.entries(kinds)) await apply(namespace, ...manifests);
  await run("node uncordon n3");
  await waitFor(
    "the second copies",
    async () => (await run("volume ls")).split("secondary: current").length === 3,
  );
  await run("delete left-over/db --yes --wait");
  for (const namespace of Object.keys(kinds)) await run(`add backup -n ${namespace}`);
});

/** Returns the names in the output of `volume ls`, `ps` and `volume ls --snapshots`, and in advice. */
async function printedNames(namespace: string): Promise<readonly string[]> {
  const cellsOf = async (words: string): Promise<readonly string[][]> =>
    (await run(`${words} -n ${namespace}`))
      .split("\n")
      .map((line) => line.split(/ {2,}/))
      .filter(([first, name]) => first === namespace && name !== "backup");
  const names = [
    ...(await cellsOf("volume ls")).map(([, name, volume]) =>
      name === "(shared)" ? volume : `${name}/${volume}`,
    ),
    ...(await cellsOf("ps")).map(([, name]) => name),
  ].flatMap((name = "") => [name, `${namespace}/${name}`]);
  for (const name of names.filter((one) => !one.includes("/"))) {
    await run(`volume snapshot ${name} --name probe -n ${namespace}`);
    const [, snapshot] = /^(\S+)@probe/m.exec(await run(`volume ls --snapshots -n ${namespace}`)) ?? [];
    if (snapshot === undefined) continue;
    await run(`volume rm ${snapshot}@probe`);
    names.push(snapshot);
  }
  const advice = [
    await run(`volume rm db -n ${namespace}`),
    await run(`volume backup --timeout 1ms -n ${namespace}`),
  ];
  const advised = [...advice.join().matchAll(/(?:run muster volume rm |except=)(\w[^\s,;]*)/g)].map(
    ([, name = ""]) => name,
  );
  return [...new Set([...names, ...advised])];
}

describe.each(Object.entries(kinds))("a volume of the kind %s", (namespace, { refusals = {} }) => {
  test("has the same meaning for every command, name and machine", async () => {
    const names = await printedNames(namespace);
    expect(names.length).toBeGreaterThanOrEqual(2);
    const expected: Readonly<Record<string, RegExp | undefined>> = refusals;
    for (const [at, name] of names.entries())
      for (const via of ["n1", "n2"] as const) {
        const check = async (words: string, result: RegExp): Promise<void> => {
          expect(await run(`volume ${words} -n ${namespace}`, via), `${words} on ${via}`).toMatch(result);
        };
        for (const [command, [rest, result]] of Object.entries(commands))
          await check(`${command} ${name} ${rest}`, expected[command] ?? result);
        if (namespace !== "left-over")
          await check(
            `rm ${name} --yes`,
            /^1 .*(in use|used by|still mounted|not removed.*next: run muster volume rm|is a network volume)/s,
          );
        if (refusals.snapshot !== undefined) continue;
        await check(`clone ${name}@x ${name}`, /^1 .*already has data/);
        // A restore restarts the replica, so each name gets only one.
        if (via === (at % 2 === 0 ? "n1" : "n2")) await check(`restore ${name}@x`, /^0 .*restored from/);
        await check(`rm ${name}@x`, /^0 \S+@x: removed/);
      }
  });
});

test.each(["inspect", "events", "logs", "stop", "delete"])(
  "%s says that a plain volume is no deployment",
  async (command) => {
    for (const name of ["shared/volume:data", "shared/data", "db/data -n plain"])
      expect(await run(`${command} ${name}`)).toMatch(
        /^1 muster: data is a volume of .*db, and this command takes/,
      );
  },
);

const listed = async (namespace: string, flags = ""): Promise<readonly unknown[]> =>
  JSON.parse((await node.muster(`volume ls -n ${namespace} --json${flags}`)).out);

describe("volume rm", () => {
  let count = 0;
  /** Returns a namespace that has only this volume of the deleted deployment `db`. */
  async function leftOver(mount = ""): Promise<string> {
    const namespace = `rm${++count}`;
    await apply(namespace, db(mount));
    await run(`delete ${namespace}/db --yes --wait`);
    return namespace;
  }

  test.each([
    ["", "db/data", "n1"],
    ["", "db", "n2"],
    ["perReplica: true", "db/0", "n2"],
    ["shared: true", "volume:data", "n1"],
    ["shared: true", "NAMESPACE/data", "n2"],
    ["csi: {driver: disks}", "db/data", "n2"],
  ] as const)(
    "with the mount {%s}, %s on %s needs a confirmation or the suggested command",
    async (mount, name, via) => {
      for (const isConfirmed of [true, false]) {
        const namespace = await leftOver(mount);
        const words = `volume rm ${name.replace("NAMESPACE", namespace)} -n ${namespace}`;
        const refusals = [
          await run(words, via),
          await run(`${words} --yes`, via),
          await run(`${words} --yes`, via, "y\n"),
        ];
        for (const refusal of refusals) expect(refusal).toMatch(/^1 .*was not removed/);
        expect(await run(words, via, "n\n")).toMatch(/^1 removing .*not confirmed/s);
        expect(await listed(namespace)).toHaveLength(1);
        const [, advice = ""] = /next: run muster (.*)/.exec(refusals.join("")) ?? [];
        expect(await (isConfirmed ? run(words, via, "y\n") : run(advice, "n1"))).toMatch(/^0 \S+: removed/);
        expect(await listed(namespace)).toEqual([]);
      }
    },
  );

  test("data that replaces the volume during the question is kept", async () => {
    const namespace = await leftOver();
    let errors = "";
    const context: CliContext = {
      env: { MUSTER_SOCKET: sockets.n1 },
      exitCode: 0,
      console: {
        write: async () => {},
        writeError: async (text) => void (errors += String(text)),
        async *input() {
          await run(`volume rm ${namespace}/db/data`, "n2");
          await apply(namespace, db(""));
          await run(`delete ${namespace}/db --yes --wait`);
          yield Buffer.from("y\n");
        },
        interrupted: new AbortController().signal,
        terminal,
      },
    };
    expect(await runCli(["volume", "rm", `${namespace}/db/data`], context)).toBe(1);
    expect(errors).toContain("now has other data");
    expect(await listed(namespace)).toHaveLength(1);
  });

  test("--node removes only that node's volume, and no other node's", async () => {
    const namespace = await leftOver();
    expect(await run(`volume rm ${namespace}/db/data --node n3`, "n2")).toMatch(/^1 .*--node n2/s);
    expect(await run(`volume rm ${namespace}/db/data --node n9`, "n2")).toMatch(/^1 .*no responding node/);
    expect(await run(`volume rm ${namespace}/db --node n2`)).toStartWith(`0 ${namespace}/db/data: removed`);
  });

  test("--node does not let a deployment's name remove several volumes without a confirmation", async () => {
    await apply("two", "{name: db, image: web, mounts: [data:/data, logs:/logs], place: {on: [node=n2]}}");
    await run("delete two/db --yes --wait");
    expect(await run("volume rm two/db --node n2 --yes")).toContain(
      "run muster volume rm two/db/data,logs --node n2",
    );
    expect(await listed("two")).toHaveLength(2);
  });

  test("--old --node removes the old copy on another machine, and keeps the volume", async () => {
    await apply("old", db("shared: true"));
    await apply("old", db("shared: true", "place: {on: [node!=n1]}"));
    expect(await run("volume move old/volume:data --to n3")).toStartWith("0 old/data: moved from n2 to n3");
    expect(await run("volume rm old/volume:data --old --yes")).toContain("old/volume:data --old --node n2");
    expect(await run("volume rm old/volume:data --old --node n2")).toStartWith(
      "0 old/data: old copy removed",
    );
    expect([(await listed("old", " --old")).length, (await listed("old")).length]).toEqual([0, 1]);
  });
});

test("volume forget abandons no more than the name says, and prefers a deleted deployment to a shared volume", async () => {
  const onN3 = "image: web, place: {on: [node=n3]}";
  const shared = (volume: string): string => `{volume: ${volume}, target: /${volume}, shared: true}`;
  await apply(
    "lost",
    `{name: web, ${onN3}, mounts: [${shared("files")}]}`,
    `{name: db, ${onN3}, mounts: [data:/data, ${shared("logs")}]}`,
    `{name: queue, ${onN3}, replicas: 2, mounts: [{volume: jobs, target: /jobs, perReplica: true}]}`,
    `{name: mail, ${onN3}, mounts: [spool:/spool]}`,
    `{name: reader, ${onN3}, mounts: [${shared("mail")}]}`,
  );
  await run("delete lost/mail --yes --wait");
  node.world.powerOff(node.world.node(3));
  await waitFor("n3 is dead", async () => /n3 .*dead/.test(await run("nodes")));
  const forget = (name: string): Promise<string> => run(`volume forget ${name} n3 -n lost`);
  expect(await run("volume rm db/data -n lost")).toMatch(/^1 .*is on n3, which does not respond/);
  expect(await forget("db/data")).toMatch(/^2 .*not only data/);
  expect(await forget("volume:logs")).toMatch(/^2 .*together with the other volumes of lost\/db/);
  expect(await forget("queue/jobs.1")).toMatch(/^2 .*not only of replica 1/);
  expect(await forget("mail")).toStartWith("0 lost/mail: the data on n3 is abandoned");
  expect(await forget("volume:files")).toStartWith("0 lost/web: the data on n3 is abandoned");
});
