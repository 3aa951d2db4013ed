/** The checkers of the years can fail. Each test changes the fleet without the model's knowledge. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { Audit } from "./audit.ts";
import { absent, Expected } from "./expected.ts";
import { Fleet, type Request } from "./fleet.ts";
import { TableGrowth } from "./growth.ts";
import * as kinds from "./kinds.ts";
import { year } from "./time.ts";
import { Tokens } from "./tokens.ts";
import { Subject, Users } from "./users.ts";
import { Volumes } from "./volumes.ts";

const key = { namespace: "default", name: "one" };
let fleet: Fleet;

/** Starts a fleet with one object that has passed an audit. */
async function boot(kind: kinds.Kind, nodes = 1): Promise<{ users: Users; subject: Subject; audit: Audit }> {
  fleet = new Fleet({ seed: 1, nodes, evictsTombstones: false });
  const subject = new Subject(kind, key.name);
  const users = new Users(fleet, { pool: [subject], freshMax: 1 });
  const audit = new Audit(fleet, users);
  await fleet.world.boot();
  await users.change(subject, users.nextValue());
  await audit.run();
  expect(fleet.problems).toEqual([]);
  return { users, subject, audit };
}

async function behindTheModel(request: Request): Promise<void> {
  expect(await fleet.ask(fleet.world.node(1), request)).toMatchObject({ ok: true });
}

const failedChecks = (): readonly string[] => fleet.problems.map((problem) => problem.slice(0, 2));

afterEach(() => fleet?.[Symbol.asyncDispose]());

test.each([kinds.store, kinds.secret])("Y1 detects a lost $noun", async (kind) => {
  const { audit } = await boot(kind);
  await behindTheModel(kind.remove(key));
  await audit.run();
  expect(failedChecks()).toEqual(["Y1"]);
});

test("Y2 detects a deleted deployment that has returned", async () => {
  const { users, subject, audit } = await boot(kinds.ordinary);
  await users.change(subject, absent);
  await fleet.world.run(5_000);
  await behindTheModel(kinds.ordinary.write(key, "v1"));
  await audit.run();
  expect(failedChecks()).toEqual(["Y2"]);
});

test.each([
  [1, ["Y1"]],
  [2, []],
])("Y1 accepts an outdated secret only without a quorum: %i of 3 machines are off", async (off, checks) => {
  const { users, subject } = await boot(kinds.secret, 3);
  await fleet.world.run(20_000);
  for (const node of fleet.members.slice(-off)) fleet.world.powerOff(node);
  await fleet.world.run(20_000);
  subject.expected.acknowledge("v2");
  await users.verify(subject, fleet.mainSide);
  expect(failedChecks()).toEqual(checks);
});

test("Y3 detects a listed object that the model lacks", async () => {
  const { audit } = await boot(kinds.document);
  await behindTheModel(kinds.document.write({ ...key, name: "other" }, "v1"));
  await audit.run();
  expect(failedChecks()).toEqual(["Y3"]);
});

test("Y5 detects a job without new runs", async () => {
  const { audit } = await boot(kinds.scheduledJob("0 0 1 7 *"));
  await audit.awaitRuns();
  expect(failedChecks()).toEqual(["Y5"]);
});

test("Y6 detects an expired token that a wrong clock has revived", async () => {
  await boot(kinds.document);
  const [tokens, node] = [new Tokens(fleet), fleet.world.node(1)];
  await tokens.work();
  const { access } = defined(node.agent, "an agent");
  const grants = access.current();
  fleet.world.skip(3 * year);
  await fleet.world.run(1_000);
  tokens.check();
  expect(failedChecks()).toEqual([]);
  node.skewMs = -3 * year;
  spyOn(access, "current").mockReturnValue(grants);
  tokens.check();
  expect(failedChecks()).toEqual(["Y6"]);
});

test("Y1 and Y7 detect a lost file and an old copy that was removed early", async () => {
  const { users } = await boot(kinds.withPlainVolume, 2);
  const volumes = new Volumes(fleet, users);
  await volumes.checkAndWrite();
  const from = defined(fleet.world.running()[0], "a replica").node;
  const to = fleet.world.node(3 - from.index);
  await volumes.evacuate(from, to);
  await volumes.checkAndWrite();
  expect(failedChecks()).toEqual([]);
  from.volumes.old.clear();
  for (const { owner, volume } of await to.volumes.list())
    to.volumes.files(owner.deployment, volume)?.clear();
  await volumes.checkAndWrite();
  expect(failedChecks()).toEqual(["Y7", "Y1"]);
});

test("Y8 detects a table that grows", async () => {
  await boot(kinds.document);
  const growth = new TableGrowth(fleet);
  growth.sample();
  const rows = fleet.world.node(1).disk.records.get("node");
  for (let row = 0; row < 40; row++) rows?.set(`leak-${row}`, new Uint8Array());
  growth.check();
  expect(failedChecks()).toEqual(["Y8"]);
});

test("the model allows a deletion on the other side of a partition only for the object that it named", () => {
  const expected = new Expected();
  expected.settle("v1");
  expected.allowFromOtherSide(absent);
  expect(expected.values).toEqual(["v1", absent]);
  expected.acknowledge(absent);
  expected.acknowledge("v2");
  expected.allowFromOtherSide(absent);
  expect(expected.values).toEqual(["v2"]);
});
