/** Tests that no command treats a deployment as empty when its cohort does not respond. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { embeddedConfigOf } from "../../model/storage/config.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Transport } from "../../ports/transport.ts";
import { methods } from "../../wire/rpc/methods.ts";

let node: MemoryNode;
/**
 * While this is true, all requests for a deployment's view fail. The leaders stay in place and accept writes.
 */
let isSilent = false;

function transport(real: Transport): Transport {
  const call = real.call.bind(real);
  real.call = async (to, method, ...rest) => {
    if (isSilent && method === methods.view.name) throw new Error("no response");
    return call(to, method, ...rest);
  };
  return real;
}

async function apply(manifest: object, flags = "--wait") {
  const path = join(node.directory, "manifest.yaml");
  await Bun.write(path, JSON.stringify({ image: "web", ...manifest }));
  return node.muster(`apply -f ${path} ${flags}`);
}

/**
 * Starts a deployment on n2, and waits until n1, which receives the commands, is not a member of its cohort.
 */
async function start(manifest: { readonly name: string } & Record<string, unknown>): Promise<void> {
  expect(await apply({ place: { on: ["node!=n1"], prefer: ["node=n2"] }, ...manifest })).toMatchObject({
    code: 0,
  });
  await waitFor("n1 is not a member", async () => {
    isSilent = true;
    const { freshness } = await viewOf(manifest.name);
    isSilent = false;
    return freshness.source === "charter";
  });
}

async function viewOf(name: string): Promise<DeploymentView> {
  return JSON.parse((await node.muster(`inspect ${name} --json`)).out);
}

const own = { volume: "own", target: "/own" };
const tables = { volume: "books", target: "/books", shared: true };
const app = { name: "app", application: "shop", env: { WORD: { from: "word" } }, mounts: [own, tables] };

beforeAll(async () => {
  node = await createMemoryNode({ nodes: 5, doubles: { transport } });
  await node.muster("secret set word", "first");
  await node.muster("secret set word", "second");
  await node.muster("node drain n1");
  await start(app);
});

afterEach(() => {
  isSilent = false;
});

afterAll(() => node.close());

test("the API keeps all fields of a view for an unknown deployment", async () => {
  isSilent = true;
  expect(await viewOf("app")).toMatchObject({
    ...{ status: "active", running: 0, desired: 0, replicas: [], unplaced: [], spec: { replicas: 0 } },
    ...{ freshness: { source: "charter" }, troubles: [{ kind: "no-member" }] },
  });
});

test.each([
  "volume move app --to n3",
  "volume forget app n2",
  "secret rm word",
  "secret undo word",
  "inspect app --manifest",
  "exec app -- cat",
  "logs app",
  "stop --all",
  "restart --all",
])("`%s` is refused and names the unknown deployment", async (command) => {
  isSilent = true;
  const { code, errors } = await node.muster(command);
  expect(errors).toContain("no leader of default/app responds");
  expect(code).not.toBe(0);
});

test("lists name the unknown deployment that may be missing from them", async () => {
  isSilent = true;
  expect((await node.muster("secret ls")).out).toContain("app (unknown: no leader responds)");
  expect((await node.muster("runs")).errors).toContain("no leader of default/app responds");
});

test("a new secret is reported as not delivered, and is delivered when the leader responds", async () => {
  isSilent = true;
  const { code, out, errors } = await node.muster("secret set word --wait --timeout 1ms", "third");
  expect(out).toContain("default/app: its leader did not respond");
  expect(errors).toContain("default/app has not received version 3 yet");
  expect(code).not.toBe(0);
  isSilent = false;
  const since = node.world.node(1).clock.now();
  await waitFor("app has version 3", async () => {
    return embeddedConfigOf((await viewOf("app")).spec.template.configs, "word")?.version === 3;
  });
  // The leader's own periodic check would run only after ten minutes of simulated time.
  expect(node.world.node(1).clock.now() - since).toBeLessThan(5 * 60_000);
});

test("an apply does not prune while a deployment of the namespace is unknown", async () => {
  isSilent = true;
  const { code, errors } = await apply({ name: "other", application: "shop" }, "--prune --application shop");
  expect(errors).toContain(
    "no leader of default/app responds, so Muster cannot determine whether it should be pruned",
  );
  expect(code).not.toBe(0);
});

test("a volume cannot be declared shared while the current mounts are unknown", async () => {
  await start({ name: "db", mounts: [own] });
  const { spec } = await viewOf("db");
  const [container] = spec.template.containers;
  const mounts = defined(container, "a container").mounts.map((mount) => ({
    ...mount,
    shared: true as const,
  }));
  const template = { ...spec.template, containers: [{ ...defined(container, "a container"), mounts }] };
  isSilent = true;
  const declared = await node.agent.deployments.declare(
    { ...spec, template },
    { requestId: "share", createOnly: false },
  );
  expect(declared).toMatchObject({ ok: false, error: { code: "no-steward" } });
});

test("a drain does not report success while an unknown deployment runs on the machine", async () => {
  isSilent = true;
  const drained = await node.muster("node drain n2 --timeout 1ms");
  expect(drained.errors).toContain("no leader of default/app responds");
  expect(drained.code).not.toBe(0);
  const moved = await node.muster("node drain n2 --move-data --timeout 1ms");
  expect(moved.errors).toContain("no leader of default/app responds, so its data cannot move");
  await node.muster("node uncordon n2");
});

test("a deleted deployment is not reported as gone while its leader is unresponsive", async () => {
  await start({ name: "slow", image: "deaf", stopTimeout: "1h", mounts: [own] });
  expect((await node.muster("delete slow --yes")).code).toBe(0);
  isSilent = true;
  expect(await viewOf("slow")).toMatchObject({ status: "deleting", freshness: { source: "charter" } });
  const { code, errors } = await node.muster("delete slow --wait --timeout 1ms");
  expect(errors).toContain("default/slow is still not deleted");
  expect(code).not.toBe(0);
});

test("a drain does not try to move the data of a deleted deployment whose leader is unresponsive", async () => {
  isSilent = true;
  const { errors } = await node.muster("node drain n2 --move-data --timeout 1ms");
  expect(errors).toContain("default/app responds, so its data cannot move");
  expect(errors).not.toContain("default/slow responds, so its data cannot move");
});
