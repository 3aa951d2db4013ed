/** Compares the predictions of `ps` and `plan` with the loss of each machine, and applies their suggestions. */
import { afterEach, expect, test } from "bun:test";
import * as v from "valibot";
import { defined } from "../../src/model/assert.ts";
import { isLong } from "../../test/rounds.ts";
import { muster } from "./command-line.ts";
import { bootWorld, closeWorld, world } from "./harness.ts";

afterEach(closeWorld);

const edits = v.array(v.object({ line: v.optional(v.number(), 0), text: v.string() }));
const risk = v.object({ cause: v.string(), nodes: v.array(v.string()), via: v.optional(v.string()), edits });
const machineLoss = v.object({ risks: v.array(risk), lease: v.optional(v.object({ edits })) });
const rows = v.pipe(
  v.string(),
  v.parseJson(),
  v.array(v.object({ name: v.string(), machineLoss: v.optional(machineLoss) })),
);

async function answers(command: string, file?: string) {
  const { out } = await muster(`${command} -n shop --json`, file);
  return v
    .parse(rows, out)
    .flatMap((row) => (row.machineLoss === undefined ? [] : { name: row.name, ...row.machineLoss }));
}

const boot = (nodes: number) => bootWorld({ seed: 1, nodes, recoverAfterMs: 5_000 });
const ps = async () => (await muster("ps -n shop")).errors;
const plan = async (file: string) => (await muster("plan -n shop -f -", file)).out;
const countOf = (name: string) =>
  world.running().filter(({ deployment }) => deployment.endsWith(name)).length;

async function apply(file: string): Promise<void> {
  const { code, errors } = await muster("apply -n shop -f -", file);
  expect(code, errors).toBe(0);
  await world.run(40_000);
}

/** Checks the prediction for each machine in turn. Returns the deployments that lacked a replica after any loss. */
async function loseEachMachine(limitMs = 25_000): Promise<readonly string[]> {
  const all = new Set<string>();
  for (const node of world.nodes) {
    const before = (await answers("ps")).map((one) => ({ ...one, count: countOf(one.name) }));
    expect(before).not.toBeEmpty();
    expect(before.filter(({ count }) => count === 0)).toEqual([]);
    const predicted = before.filter(({ risks }) =>
      risks.some(({ nodes, via }) => via === undefined && nodes.includes(node.name)),
    );
    world.powerOff(node);
    await world.run(limitMs);
    const stopped = before.filter(({ name, count }) => countOf(name) < count).map(({ name }) => name);
    expect(stopped, `without ${node.name}`).toEqual(predicted.map(({ name }) => name));
    for (const name of stopped) all.add(name);
    await world.startAgent(node);
    await world.run(45_000);
  }
  return [...all].toSorted();
}

/** Inserts each line that `plan` suggests below the line that it names, and appends each suggested document. */
async function withSuggestions(file: string, indent: string): Promise<string> {
  const suggested = (await answers("plan -f -", file)).flatMap(({ risks, lease }) => [
    ...risks.flatMap((one) => one.edits),
    ...(lease?.edits ?? []),
  ]);
  const lines = file.split("\n");
  for (const [text, line] of new Map(suggested.map((one) => [one.text, one.line]))) {
    const [, added = ""] = text.split("`");
    if (added.startsWith("{")) lines.push("---", ...added.slice(1, -1).split(", "));
    else lines[line - 1] += `\n${indent}${added}`;
  }
  return lines.join("\n");
}

const compose = `name: shop
services:
  db:
    image: web
    volumes: [data:/data]
  web:
    image: web
    deploy: { replicas: 2 }
    depends_on: [db]
    volumes: [uploads:/uploads]
  worker:
    image: web
    volumes: [uploads:/uploads, thumbs:/thumbs]
  cache:
    image: web
volumes:
  data:
  uploads:
  thumbs:
`;

const manifests = (...documents: readonly string[]): string =>
  documents.map((text) => `name: ${text}\nimage: web\napplication: shop`).join("\n---\n");
const uploads = "mounts: [{ volume: uploads, target: /uploads, shared: true }]";
const replicatedUploads = "\n---\nvolume: uploads\ncopies: 2\nfailover: fast";

test.if(isLong)(
  "a Compose application survives each machine after the suggested lines, and within seconds after the next ones",
  async () => {
    await boot(3);
    expect(await plan(compose)).toContain(
      "without their machine, web and worker stop: the volumes thumbs and uploads have one copy",
    );
    await apply(compose);
    expect(await loseEachMachine()).toEqual(["db", "web", "worker"]);
    const replicated = await withSuggestions(compose, "    ");
    expect(await plan(replicated)).toContain(
      "shop survives the loss of any one machine; db, web and worker wait",
    );
    await apply(replicated);
    expect(await loseEachMachine()).toEqual([]);
    await apply(await withSuggestions(replicated, "    "));
    expect(await ps()).toBe("shop survives the loss of any one machine\n");
    expect(await loseEachMachine(6_000)).toEqual([]);
  },
);

test.if(isLong)(
  "manifests survive each machine within seconds after the suggested fields and documents",
  async () => {
    await boot(3);
    const file = manifests(
      "db\nreplicas: 2\nmounts: [{ volume: data, target: /data, perReplica: true }]",
      `web\nreplicas: 2\n${uploads}`,
    );
    await apply(file);
    expect(await ps()).toContain("a replica of db stops");
    expect(await loseEachMachine()).toEqual(["db", "web"]);
    await apply(await withSuggestions(await withSuggestions(file, ""), ""));
    expect(await loseEachMachine(6_000)).toEqual([]);
  },
);

test.if(isLong)(
  "in a fleet of two, only exclusive replicas and the users of volumes stop with their voter",
  async () => {
    await boot(2);
    const file =
      manifests(
        "db\ncopies: 2\nmounts: [data:/data]",
        "mail\nguarantee: exclusive",
        `web\n${uploads}`,
        "cache",
      ) + replicatedUploads;
    expect(await plan(file)).toContain("add a third machine");
    await apply(file);
    expect(await loseEachMachine()).toEqual(["db", "mail", "web"]);
    await world.startAgent(world.addNode());
    await world.run(30_000);
    expect(await loseEachMachine()).toEqual([]);
  },
);

test.if(isLong)(
  "a constraint that one machine matches stops all users of the volume, until it is removed",
  async () => {
    await boot(3);
    const file = (place: string) =>
      manifests(`web\n${uploads}`, `worker\n${uploads}${place}`) + replicatedUploads;
    await apply(file("\nplace: { on: [node=n2] }"));
    expect(await ps()).toMatchInlineSnapshot(`
    "shop is serving, at risk: volume uploads has only one current copy
    cause: volume shop/uploads has only one current copy
      serving, at risk: volume shop/uploads
    if shop loses a machine:
      without n2, web and worker stop: no other machine matches node=n2
        remove \`deploy.placement.constraints\` from worker (manifest: \`place.on\`), or let a second machine match
    "
  `);
    expect(await loseEachMachine()).toEqual(["web", "worker"]);
    await apply(file(""));
    expect(await loseEachMachine()).toEqual([]);
  },
);

test("plan names the Compose key and the line of each service and volume", async () => {
  await boot(3);
  const text = await plan(compose);
  expect(text).toContain("add `x-muster-copies: 2` to db (-:3)");
  expect(text).toContain(
    "add `x-muster-copies: 2` to the volume thumbs (-:19) and the volume uploads (-:18)",
  );
});

test("a service that never restarts stops with its machine", async () => {
  await boot(3);
  await apply(manifests("once\nrestart: never", "web"));
  expect(await ps()).toContain('remove `restart: "no"` from once');
  expect(await loseEachMachine()).toEqual(["once"]);
});

test("the user of a volume stops if the secondary has no room for it", async () => {
  await boot(3);
  const large = "resources: { memory: 600Mi }";
  await apply(manifests(`web\n${uploads}\n${large}`) + replicatedUploads);
  await apply(manifests(`left\n${large}`, `right\n${large}`));
  expect(await ps()).toContain("has the second copy, but cannot take over");
  const { node } = world.running().find(({ deployment }) => deployment.endsWith("web")) ?? {
    node: world.node(1),
  };
  expect((await answers("ps")).find(({ name }) => name === "web")?.risks).toMatchObject([
    { nodes: [node.name] },
  ]);
  world.powerOff(node);
  await world.run(30_000);
  expect(countOf("web")).toBe(0);
});

test.if(isLong)(
  "an exclusive user of a fast volume waits for its own lease, also with cordoned machines",
  async () => {
    await boot(3);
    await apply(manifests(`mail\n${uploads}\nguarantee: exclusive`) + replicatedUploads);
    for (const { name } of world.nodes) expect((await muster(`node cordon ${name}`)).code).toBe(0);
    expect(await loseEachMachine()).toEqual([]);
    expect(await ps()).toBe("shop survives the loss of any one machine; mail waits about 13 s for a lease\n");
  },
);

test("an application does not survive while a dependency is stopped or deleted", async () => {
  await boot(3);
  await apply(manifests("db", "web\nafter: { db: ready }"));
  expect(await ps()).toBe("shop survives the loss of any one machine\n");
  for (const command of ["stop", "delete --yes"]) {
    expect((await muster(`${command} shop/db --wait`)).code).toBe(0);
    expect(await ps()).toMatch(/^shop is down: db (?!.*survives)/s);
  }
});

test("services that keep apart on as many machines each stop with their own, until one more joins", async () => {
  await boot(3);
  const apart = (name: string, ...others: readonly string[]): string =>
    `${name}\nplace: { on: [${others.map((other) => `runs!=${other}`).join(", ")}] }`;
  await apply(manifests("a", apart("b", "a"), apart("c", "a", "b")));
  expect(await loseEachMachine(5_000)).toEqual(["a", "b", "c"]);
  await world.startAgent(world.addNode());
  await world.run(30_000);
  expect(await ps()).toBe("shop survives the loss of any one machine\n");
});

test.if(isLong)(
  "a service stops if one other machine lacks the memory, and the other one the CPU",
  async () => {
    await boot(3);
    const pinned = (name: string, node: string, resources: string): string =>
      `name: ${name}\nimage: web\nplace: { on: [node=${node}] }\nresources: { ${resources} }`;
    const file = [pinned("a", "n2", "memory: 800Mi"), pinned("b", "n3", "cpu: 3.5")].join("\n---\n");
    expect((await muster("apply -n blog -f -", file)).code).toBe(0);
    await world.run(5_000);
    const web = manifests("web\nresources: { memory: 400Mi, cpu: 1 }");
    expect(await plan(web)).toContain("without n1, web stops: no other machine has enough free capacity");
    await apply(web);
    expect(await loseEachMachine()).toEqual(["web"]);
  },
);

test.if(isLong)(
  "a service at its limit of replicas for each machine survives with fewer replicas",
  async () => {
    await boot(3);
    await apply(manifests("web\nreplicas: 6\nplace: { perNode: 2 }"));
    expect(await ps()).toBe("shop survives the loss of any one machine\n");
    world.powerOff(world.node(3));
    await world.run(10_000);
    expect(countOf("web")).toBe(4);
  },
);

test("the stated wait for a lease follows the failure timeout factor", async () => {
  await bootWorld({ seed: 1, nodes: 3, failureTimeoutFactor: 3 });
  await apply(manifests("mail\nguarantee: exclusive"));
  expect(await ps()).toContain("mail waits about 37 s for a lease");
  world.powerOff(defined(world.running()[0], "a replica").node);
  await world.run(25_000);
  expect(countOf("mail")).toBe(0);
  expect(await world.until(() => countOf("mail") === 1, 20_000)).toBe(true);
});

const memory = (mebibytes: number): string => `resources: { memory: ${mebibytes}Mi }`;
const preempted = /without n1.*, web may stop: replicas of higher priority/;

async function applyInBlog(...manifests: readonly string[]): Promise<void> {
  const { code, errors } = await muster("apply -n blog -f -", manifests.join("\n---\n"));
  expect(code, errors).toBe(0);
  await world.run(20_000);
}

/** Takes the room on a machine with a replica that cannot be evicted. */
const fillerOn = (node: string, mebibytes: number): string =>
  `{ name: on-${node}, image: web, mounts: [data:/data], place: { on: [node=${node}] }, ${memory(mebibytes)} }`;

test("ps counts the next run of another namespace's job, if that run can preempt a service", async () => {
  await boot(3);
  await apply(`{ name: web, image: web, place: { on: [node=n2] }, ${memory(600)} }`);
  const report = (priority: string): string =>
    `{ name: report, image: job, job: { schedule: "0 0 1 6 *" }, place: { priority: ${priority} }, ${memory(500)} }`;
  await applyInBlog(fillerOn("n3", 800), report("normal"));
  expect(await ps()).not.toMatch(preempted);
  await applyInBlog(report("high"));
  expect(await ps()).toMatch(preempted);
  await muster("scale -n blog report 0");
  expect(await ps()).not.toMatch(preempted);
});

test("ps counts another namespace's replica that waits for room beside its replicated volume", async () => {
  await boot(3);
  await applyInBlog(fillerOn("n3", 800));
  await apply(`{ name: web, image: web, place: { on: [node=n2] }, ${memory(600)} }`);
  const mounts = "mounts: [{ volume: rows, target: /rows, shared: true }]";
  const db = `{ name: db, image: web, ${mounts}, place: { priority: high }, ${memory(600)} }`;
  await applyInBlog(db, "{ volume: rows, copies: 2 }");
  expect(world.running().find(({ deployment }) => deployment === "blog/db")?.node.name).toBe("n1");
  await muster("scale -n blog db 0 --wait");
  await applyInBlog(fillerOn("n1", 600));
  expect(await ps()).not.toMatch(preempted);
  await muster("scale -n blog db 1");
  await world.run(20_000);
  expect(countOf("db")).toBe(0);
  expect(await ps()).toMatch(preempted);
  world.powerOff(world.node(1));
  expect(await world.until(() => countOf("db") === 1 && countOf("/web") === 0, 60_000)).toBe(true);
});
