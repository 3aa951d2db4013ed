/** The answers of the API and of commands on a machine that is cut off. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { DashboardState } from "../../src/addons/ui/state/dashboard-state.ts";
import { viewModelOf } from "../../src/addons/ui/state/view-model.ts";
import { staleHeader } from "../../src/api/reads.ts";
import { staleNote } from "../../src/cli/stale-note.ts";
import { runAgainst } from "../../src/cli/testing/cli-harness.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { watchFleet } from "../../src/client/streams/watch-fleet.ts";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import { defined } from "../../src/model/assert.ts";
import { rootCaller, type Caller } from "../../src/model/permissions/caller.ts";
import { createFleet } from "../../src/node/identity/bootstrap-fleet.ts";
import { saveIdentity } from "../../src/node/identity/identity.ts";
import { endpoints } from "../../src/server/routes.ts";
import { agentOf, world } from "../storage/harness.ts";
import type { SimulatedNode, WorldOptions } from "../world/world.ts";
import { bootForCommands, closeCommands, directory, fileOf, process } from "./command-harness.ts";

afterEach(closeCommands);

const socketOf = (node: SimulatedNode, caller: Caller = rootCaller): string =>
  process.listen(agentOf(node), caller, () => true);

function muster(node: SimulatedNode, words: string, input?: string) {
  return process.settle(runAgainst(socketOf(node), words.split(" "), input));
}

async function must(node: SimulatedNode, words: string, input?: string): Promise<void> {
  expect(await muster(node, words, input)).toMatchObject({ code: 0 });
}

const web = { name: "web", image: "web", replicas: 3, env: { PASSWORD: { from: "password" } } };
const job = { name: "nightly", image: "web", job: { schedule: "0 0 1 1 *" } };

/** Starts three machines by default, and returns the first and the last. */
async function bootEmpty(options: Partial<WorldOptions>) {
  await bootForCommands({ seed: 1, nodes: 3, ...options });
  return { first: world.node(1), last: world.node(world.nodes.length) };
}

/** Like `bootEmpty`, and creates an object of each kind. */
async function boot(options: Partial<WorldOptions> = {}) {
  const { first, last } = await bootEmpty(options);
  await must(first, "secret set password", "hunter-old");
  await must(first, "config set mode", "old");
  await must(first, "store set flags mode old");
  await must(first, `apply --application app -f ${fileOf("app", web, job)}`);
  const document = { namespace: "default", name: "notes", content: "old" };
  await process.settle(new MusterClient(socketOf(first)).documents.put(document));
  await process.run(6_000);
  return { first, last };
}

async function isolate(node: SimulatedNode): Promise<void> {
  for (const other of world.nodes) if (other !== node) world.net.cut(node.id, other.id);
  await process.run(4_000);
}

/** Runs `muster backup`. A simulated agent has no keys on disk, so it reports the ID of other keys. */
async function backUp(node: SimulatedNode, flags = "") {
  const data = mkdtempSync(join(directory, "data-"));
  const { id } = saveIdentity(data, await createFleet({ name: "muster" }));
  await Bun.write(join(data, "passphrase"), "correct horse");
  const { fleet } = agentOf(node);
  const status = spyOn(fleet, "status").mockReturnValue({ ...fleet.status(), id });
  const ran = await muster(
    node,
    `--socket ${socketOf(node)} --data-dir ${data} backup ${join(data, "fleet.backup")} --passphrase-file ${join(data, "passphrase")}${flags}`,
  );
  status.mockRestore();
  return ran;
}

/** A request for each reading route about the fleet. */
const reads = [
  ...[
    "self",
    "access",
    "audit",
    "invites",
    "nodes",
    "nodes/page",
    "promises",
    "usage",
    "usage/past",
    "namespaces",
  ],
  ...["placement", "network", "network/copy-links", "names?name=web&namespace=default", "images/loaded"],
  ...[
    "volumes/all",
    "volumes/locations?namespace=default&name=web",
    "volumes/moves",
    "volumes/snapshots",
    "stores",
    "stores/default/flags/backup?stale=true",
  ],
  ...["stores/default/flags/values?stale=true", "stores/default/flags/values/mode?stale=true"],
  ...["secrets/default", "secrets/default/history?name=password", "configs/default"],
  ...["configs/default/history?name=mode", "configs/default/content?name=mode"],
  ...["documents", "documents/default/notes", "documents/default/notes/backup", "deployments"],
  ...["", "/cohort", "/documents", "/events?follow=false", "/events/verify"].map(
    (rest) => `deployments/default/web${rest}`,
  ),
  "deployments/default/nightly/runs",
];
/** Requests whose answer is an empty list or a 404. */
const absences = [
  "deployments?namespace=other",
  "stores/default/flags/values/other?stale=true",
  "documents/default/other",
];
/** Routes that describe one node, and streams or operations that talk to the nodes concerned. */
const otherRoutes =
  /^\/(metrics|targets)$|\/(openapi\.json|status|volumes|images|ports|details|trace|operations|watch|:lock|logs|exec|attach|forward|files|archive)$/;

async function markedOf(node: SimulatedNode, paths: readonly string[], caller?: Caller): Promise<string[]> {
  const unix = socketOf(node, caller);
  const marks = paths.map(async (path) => {
    const response = await fetch(`http://muster/v1/${path}`, { unix });
    expect([path, response.status]).toEqual([path, absences.includes(path) ? expect.any(Number) : 200]);
    await response.text();
    return response.headers.has(staleHeader) ? [path] : [];
  });
  return (await process.settle(Promise.all(marks))).flat();
}

test("every reading route marks its answer on an isolated machine, and none on the others", async () => {
  const untested = endpoints.filter(({ method, path }) => {
    const pattern = new RegExp(`^${path.replaceAll(/:\w+/g, "[^/?]+")}(\\?|$)`);
    return method === "GET" && !otherRoutes.test(path) && !reads.some((one) => pattern.test(`/v1/${one}`));
  });
  expect(untested.map(({ path }) => path)).toEqual([]);
  const { first, last } = await boot();
  const all = [...reads, ...absences];
  expect(await markedOf(last, all)).toEqual([]);
  await isolate(last);
  expect(await markedOf(last, all)).toEqual(all);
  expect(await markedOf(first, all)).toEqual([]);
});

test("a machine in the majority marks the answers of a cohort without a quorum, also for an editor", async () => {
  const { first } = await boot();
  // The other voters stay members of the fleet, but can neither vote nor confirm a read.
  for (const node of world.nodes.slice(1)) for (const member of agentOf(node).cohorts()) member.close();
  await process.run(3_000);
  expect(agentOf(first).fleet.isInMinority()).toBe(false);
  const ofCohorts = reads.filter(
    (path) => /^(stores|secrets|configs|documents|deployments)/.test(path) && !/backup|verify/.test(path),
  );
  const editor: Caller = { ...rootCaller, name: "ann", role: "editor" };
  expect(await markedOf(first, ofCohorts, editor)).toEqual(ofCohorts);
});

test("commands on an isolated machine print a note, and do not deny that a new config exists", async () => {
  const { first, last } = await boot();
  const commands = ["config get mode", "secret ls", "document get notes", "store get flags mode --stale"]
    .concat(["ps", "events web", "runs nightly", "inspect web --manifest", "namespace ls", "access ls"])
    .concat(["volume ls", "nodes", "cohort show web", `plan -f ${fileOf("job", job)}`]);
  for (const words of commands) expect((await muster(last, words)).errors).not.toContain(staleNote);
  await isolate(last);
  await must(first, "config set mode", "new");
  await must(first, "config set added", "new");
  for (const words of commands)
    expect([words, (await muster(last, words)).errors.split(staleNote).length]).toEqual([words, 2]);
  expect(await muster(last, "config get mode")).toEqual({ code: 0, out: "old", errors: staleNote });
  const user = fileOf("user", { name: "user", image: "web", env: { MODE: { from: "added" } } });
  for (const words of [
    "config get added",
    "config history added",
    "config get mode --at 2",
    `apply -f ${user}`,
  ])
    expect((await muster(last, words)).errors).toContain("cannot determine whether");
});

/** Changes of objects that `boot` creates. */
const changes = ["delete web", "scale web 2", "restart web", "runs begin nightly", "document rm notes"];

async function expectUndetermined(node: SimulatedNode): Promise<void> {
  for (const words of changes)
    expect([words, (await muster(node, words)).errors]).toEqual([
      words,
      expect.stringContaining("cannot determine whether"),
    ]);
}

test("a new machine that has not reached its fleet does not deny that an object exists, and marks its answers", async () => {
  await boot();
  const joining = world.addNode();
  await isolate(joining);
  await process.settle(world.startAgent(joining));
  await process.run(20_000);
  const read = await muster(joining, "store get flags mode");
  expect(read.errors).toContain("cannot determine whether the store default/flags exists");
  await expectUndetermined(joining);
  const paths = ["deployments", "stores"];
  expect(await markedOf(joining, paths)).toEqual(paths);
  world.net.healAll();
  await process.run(20_000);
  expect(await muster(joining, "store get flags mode")).toMatchObject({ code: 0, out: "old" });
  expect(await markedOf(joining, paths)).toEqual([]);
});

test("a new machine does not deny that an object exists if the older machine dies just after the join", async () => {
  const { first } = await boot({ nodes: 1 });
  const joining = world.addNode();
  await process.settle(world.startAgent(joining));
  await world.until(() => agentOf(joining).discovery.known(first.id) !== undefined, 1_000, 0.1);
  world.powerOff(first);
  await process.run(20_000);
  for (const words of ["store get flags mode", "store rm flags mode", "store set flags mode new"])
    expect((await muster(joining, words)).errors).toMatch(/cannot determine whether|may already exist/);
  await expectUndetermined(joining);
  await process.settle(world.startAgent(first));
  await process.run(5_000);
  expect(await muster(joining, "store get flags mode")).toMatchObject({ code: 0, out: "old" });
  expect((await muster(joining, "store get other mode")).errors).toContain("has no key");
  expect((await muster(joining, "delete other")).errors).toContain("there is no deployment");
  expect((await muster(joining, "document rm other")).errors).toContain("does not exist");
});

test("a leader that a minority has recovered says that the others may have later changes", async () => {
  const { last } = await boot({ recoverAfterMs: 3_000 });
  await isolate(last);
  await process.run(15_000);
  const { freshness } = await process.settle(
    new MusterClient(socketOf(last)).find({ namespace: "default", name: "web" }),
  );
  expect(freshness).toMatchObject({ source: "steward", note: expect.stringContaining("at most half") });
  expect(await markedOf(last, ["documents/default/notes"])).toHaveLength(1);
  const dashboard = new DashboardState();
  const watch = async (): Promise<void> => {
    for await (const line of watchFleet(
      new MusterClient(socketOf(last)),
      { kinds: ["deployment", "node"] },
      { signal: new AbortController().signal },
    )) {
      dashboard.apply(line);
      if (dashboard.isSynced) return;
    }
  };
  await process.settle(watch());
  expect(viewModelOf(dashboard, 0).headline).toStartWith("This view may be stale.");
});

test("a list is marked if the partition heals while the list is read", async () => {
  const { last } = await bootEmpty({});
  await isolate(last);
  world.net.healAll();
  const client = new MusterClient(socketOf(last));
  let isMarked = false;
  client.onStale = () => (isMarked = true);
  // A slow disk or a lost leader delays a response in the same way.
  spyOn(agentOf(last).deployments, "list").mockImplementation(() => Bun.sleep(10_000).then(() => []));
  await process.settle(client.deployments("default"));
  expect([agentOf(last).fleet.isInMinority(), isMarked]).toEqual([false, true]);
});

test("a minority writes a backup only with --partial, because it may not know every store", async () => {
  const { first, last } = await bootEmpty({});
  // New machines are in no quorum for ten seconds.
  await process.run(15_000);
  await isolate(last);
  await must(first, "store set flags mode new");
  expect(await backUp(last)).toMatchObject({ code: 1, errors: expect.stringContaining("--partial") });
  expect((await backUp(last, " --partial")).out).toMatch(/not included: .*\(n1, n2\)/);
  expect(await backUp(first)).toMatchObject({ errors: "", out: expect.not.stringContaining("not included") });
});

test.each([1, 2])(
  "n%d, the last machine of two, applies, prunes, undoes and writes a backup with --partial",
  async (index) => {
    const { first } = await bootEmpty({ nodes: 2, recoverAfterMs: 3_000 });
    const plain = { name: "web", image: "web" };
    await must(first, `apply --application app --wait -f ${fileOf("app", plain, job)}`);
    await process.run(6_000);
    const [survivor, lost] = [world.node(index), world.node(3 - index)];
    world.powerOff(lost);
    await process.run(10_000);
    await must(
      survivor,
      `apply --application app --prune --wait -f ${fileOf("app", { ...plain, replicas: 2 })}`,
    );
    expect((await muster(survivor, "ps")).out).not.toContain("nightly");
    await must(survivor, "rollout undo --application app");
    expect((await muster(survivor, "ps")).out).toContain("nightly");
    expect(await backUp(survivor)).toMatchObject({ code: 1, errors: expect.stringContaining("--partial") });
    expect(await backUp(survivor, " --partial")).toMatchObject({
      code: 0,
      out: expect.stringContaining(`(${lost.name})`),
    });
  },
);

test("apply and undo do not take a member's copy for current", async () => {
  const { first, last } = await boot();
  const settings = (mode: string) => ({
    apiVersion: "v1",
    kind: "ConfigMap",
    metadata: { name: "settings" },
    data: { mode },
  });
  await must(first, `apply -f ${fileOf("settings", settings("old"))}`);
  await isolate(last);
  await must(first, `apply -f ${fileOf("settings", settings("new"))}`);
  const unchanged = await muster(last, `apply -f ${fileOf("settings", settings("old"))}`);
  expect(unchanged.errors).toContain("its current content is not known");
  const pruned = await muster(last, `apply --application app --prune -f ${fileOf("app", web)}`);
  expect(pruned.errors).toContain("cannot determine whether it should be pruned");
  const undone = await muster(last, "rollout undo --application app --to 0");
  expect(undone.errors).toContain("its current content is not known");
});

test("an isolated machine starts its replica with the secret that it has, also after a reboot", async () => {
  const { first, last } = await boot();
  const container = () =>
    last.machine
      .all()
      .find(
        ({ spec, status }) =>
          status.phase === "running" && spec.labels["muster.deployment"] === "default/web",
      );
  await isolate(last);
  await must(first, "secret set password", "hunter-new");
  last.machine.end(defined(container(), "a replica").spec.id, 1);
  expect(await process.until(() => container() !== undefined, 30_000)).toBe(true);
  expect(container()?.spec.env).toContain("PASSWORD=hunter-old");
  world.powerOff(last);
  expect(container()).toBeUndefined();
  await world.startAgent(last);
  expect(await process.until(() => container() !== undefined, 60_000)).toBe(true);
  expect(container()?.spec.env).toContain("PASSWORD=hunter-old");
  world.net.healAll();
  const isUpdated = () => container()?.spec.env.includes("PASSWORD=hunter-new") === true;
  expect(await process.until(isUpdated, 60_000)).toBe(true);
});

test("the errors of a store whose every copy was lost in a restore lead to its recovery", async () => {
  const { first: voter, last: other } = await bootEmpty({ nodes: 2 });
  await process.run(12_000);
  const image = voter.disk.image();
  await must(voter, "store set flags mode old");
  const { id: group, isLeader } = defined(agentOf(voter).cohorts()[0], "a member");
  expect(isLeader).toBe(true);
  world.powerOff(voter);
  voter.disk.restore(image);
  // The other machine has only the cohort record.
  world.killAgent(other);
  for (const table of ["snapshots", "hard-states"] as const) other.disk.records.get(table)?.delete(group);
  other.disk.logs.delete(group);
  for (const node of [voter, other]) await world.startAgent(node);
  await process.run(10_000);
  for (const words of [
    "get flags mode",
    "get flags mode --stale",
    "set flags mode new",
    "delete flags --yes",
  ])
    expect([words, (await muster(other, `store ${words}`)).errors]).toEqual([
      words,
      expect.stringContaining("muster store recover default/flags --lost-are-off"),
    ]);
  const recover = "store recover default/flags --lost-are-off";
  expect((await muster(other, recover)).errors).toContain("--even-empty");
  await must(other, `${recover} --even-empty`);
  await must(other, "store set flags mode new");
});

test("a machine that has been dead for an hour fails a deletion and a clone until it is forgotten, also on a newer machine", async () => {
  const { first, last } = await bootEmpty({});
  const db = (node: SimulatedNode) => ({
    name: "db",
    image: "web",
    mounts: ["data:/data"],
    place: { on: [`node=${node.name}`] },
  });
  // No spec leads to these volumes.
  for (const [name, node] of [
    ["db", last],
    ["near", first],
  ] as const) {
    await must(first, `apply -n old --wait -f ${fileOf("db", { ...db(node), name })}`);
    await must(first, `delete old/${name} --yes --wait`);
  }
  world.powerOff(last);
  await world.run(membershipDefaults.forgetAfterMs + 60_000);
  const newer = world.addNode();
  await world.startAgent(newer);
  await process.run(15_000);
  const deletion = "delete --all --volumes --yes -n old";
  for (const words of ["volume clone --all old copy", deletion])
    expect(await muster(newer, words)).toMatchObject({
      code: 1,
      errors: expect.stringContaining(`n3 (${last.id})`),
    });
  expect((await muster(newer, `apply -n old -f ${fileOf("db", db(first))}`)).errors).toContain(
    "has not finished",
  );
  await must(newer, `node forget ${last.id} --yes`);
  await must(newer, deletion);
  await must(newer, `apply -n old --wait -f ${fileOf("db", db(first))}`);
});
