/** Other workloads fill the claims of a StatefulSet's pods. */
import { describe, expect, spyOn, test as always } from "bun:test";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import { claim, object, workload } from "../../src/kubernetes/translate/testing/objects.ts";
import { isLong } from "../../test/rounds.ts";
import { waitFor } from "../../test/wait-for.ts";
import { claimNames, client, muster, namespace, pod, send, sendAs, startFleet } from "./claims-harness.ts";
import { world } from "./harness.ts";

const test = always.skipIf(!isLong);
const container = "image: web, volumeMounts: [{name: data, mountPath: /data}]";
const replicated = "storageClassName: replicated";
const db = { namespace, name: "db" };
const set = (replicas: number, spec = "", pod = "") =>
  workload({
    kind: "StatefulSet",
    name: "db",
    container,
    pod,
    spec: `replicas: ${replicas}, volumeClaimTemplates: [${JSON.stringify(claim(spec))}]`,
  });
const filler = (kind = "Job", replica = 0, name = "fill") =>
  workload({
    kind,
    name,
    spec: kind === "Job" ? "backoffLimit: 0" : "",
    container,
    pod: `volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-${replica}}}]`,
  });
const first = claim("", "data-db-0");
const files = async (name: string, replica = 0) => (await pod(name, replica)).files;
const volumes = async () =>
  (await client.allVolumes()).nodes.flatMap((node) => node.volumes.map(({ volume }) => volume)).toSorted();
const missing = async () => (await client.inspect(db)).spec.template.missing;
const refusal = (request: Promise<unknown>) => request.then(() => "accepted", String);
const reconcile = () => send(object("ConfigMap", "other", `data: {at: "${world.clock.now()}"}`));

async function finish(name = "fill", file = "rows", code = 0) {
  const found = await pod(name);
  await found.write(file);
  found.node.machine.end(found.id, code);
  await waitFor("the Job's end", async () => (await client.inspect({ namespace, name })).job?.last);
  return found.node;
}

describe.each([
  ["plain", ""],
  ["replicated", replicated],
])("a %s claim that a Job has filled", (_class, spec) => {
  always("passes its data to the pod, and a deletion then leaves no data", async () => {
    await using _ = await startFleet();
    await send(claim(spec, "data-db-1"), filler("Job", 1));
    await finish();
    await send("Job/fill", set(2, spec));
    expect([await files("db", 0), await files("db", 1)]).toEqual([[], ["rows"]]);
    await send("StatefulSet/db", "PersistentVolumeClaim/data-db-0", "PersistentVolumeClaim/data-db-1");
    expect([await claimNames(), await volumes()]).toEqual([[], []]);
    expect((await client.snapshots.list({ namespace })).snapshots).toEqual([]);
  });

  test("works in one set of files, which can be applied again and then pruned", async () => {
    await using _ = await startFleet();
    const apply = "apply -f - --application shop --prune";
    const all = [set(1, spec), claim(spec, "data-db-0"), filler()];
    await muster(apply, ...all);
    await pod("fill");
    expect(await missing()).toContain("the result of job/fill");
    expect(await refusal(client.scale(db, 1))).toContain("job/fill");
    await finish();
    await muster(`${apply} --wait`, ...all);
    const { id } = await pod("db");
    await muster(apply, ...all);
    await muster(apply, set(1, spec));
    expect(await pod("db")).toMatchObject({ id, files: ["rows"] });
    expect(await claimNames()).toEqual(["data-db-0"]);
    await send("StatefulSet/db", "PersistentVolumeClaim/data-db-0", claim(spec, "data-db-0"), set(1, spec));
    expect(await files("db")).toEqual([]);
  });

  test("goes to its own pod, if each pod has one", async () => {
    await using _ = await startFleet();
    const replicas = [0, 1, 2, 3];
    for (const at of replicas) await send(claim(spec, `data-db-${at}`), filler("Job", at, `fill${at}`));
    for (const at of replicas) await finish(`fill${at}`, `rows${at}`);
    await send(set(4, spec));
    for (const at of replicas) expect(await files("db", at)).toEqual([`rows${at}`]);
  });

  test("keeps its data for a later scale-up", async () => {
    await using _ = await startFleet();
    await send(claim(spec, "data-db-2"), filler("Job", 2));
    await finish();
    await send("Job/fill", set(1, spec));
    await pod("db");
    await client.scale(db, 3);
    expect([await files("db", 1), await files("db", 2)]).toEqual([[], ["rows"]]);
  });
});

always("Jobs change the data of a StatefulSet that is scaled to 0", async () => {
  await using _ = await startFleet();
  await send(set(2));
  for (const replica of [0, 1]) await (await pod("db", replica)).write("old");
  expect(await refusal(send(filler()))).toContain("scale it to 0");
  for (const name of ["one", "two"]) {
    await send(set(0), filler("Job", 0, name));
    await finish(name, name);
    await send(set(2));
    await pod("db");
  }
  expect([await files("db", 0), await files("db", 1)]).toEqual([["old", "one", "two"], ["old"]]);
  await send("Job/one", "Job/two");
  await waitFor("the removal of the copy", async () => (await reconcile(), (await volumes()).length === 2));
  expect((await client.snapshots.list({ namespace })).snapshots).toEqual([]);
});

test.each(["", replicated])(
  "a claim {%s} is deleted, created and filled while its StatefulSet has no pods",
  async (spec) => {
    await using _ = await startFleet();
    await send(set(4, spec));
    for (const replica of [0, 1, 2, 3]) await (await pod("db", replica)).write("old");
    await send(
      set(0, spec),
      "PersistentVolumeClaim/data-db-0",
      claim(spec, "data-db-0"),
      filler("Deployment"),
    );
    await (await pod("fill")).write("rows");
    expect(await refusal(send(set(4, spec)))).toContain("delete that workload first");
    await send("Deployment/fill", set(4, spec));
    expect([await files("db", 0), await files("db", 3)]).toEqual([["rows"], ["old"]]);
  },
);

test("a StatefulSet waits for the deletion of a failed Job", async () => {
  await using _ = await startFleet();
  await send(first, filler());
  await finish("fill", "half", 1);
  await send(set(1));
  expect(await missing()).toContain("the deletion of the failed job/fill");
  await send("Job/fill");
  expect(await files("db")).toEqual(["half"]);
});

test("an editor restores before and after the first start, but needs a Job that declares the volume", async () => {
  await using _ = await startFleet();
  const editor = client.asEditorOf(namespace);
  await sendAs(editor, first, filler());
  await finish();
  await muster("delete fill --yes --wait");
  await sendAs(editor, set(1));
  expect(await missing()).toContain("run a Job that does, and keep that Job");
  await sendAs(editor, filler());
  await finish();
  await sendAs(editor, set(1));
  expect(await files("db")).toEqual(["rows"]);
  await sendAs(editor, "Job/fill", set(0), filler("Job", 0, "second"));
  await finish("second", "more");
  await sendAs(editor, set(1));
  expect(await files("db")).toEqual(["rows", "more"]);
});

test("the data goes to a machine that the pod may use", async () => {
  await using _ = await startFleet();
  await send(first, filler());
  const node = await finish();
  const other = world.live.slice(1).find((one) => one !== node);
  await send(set(1, "", `nodeSelector: {kubernetes.io/hostname: ${other?.name}}`));
  const found = await pod("db");
  expect([found.node.name, found.files]).toEqual([other?.name ?? "", ["rows"]]);
});

test("a StatefulSet waits while the machine with the data is down", async () => {
  await using _ = await startFleet();
  await send(first, filler());
  const node = await finish();
  await muster("delete fill --yes --wait");
  world.powerOff(node);
  const untilMs = world.clock.now() + 30_000;
  await waitFor("the elections", () => world.clock.now() > untilMs);
  await send(set(1));
  expect(await missing()).toContain(`may be on ${node.name}`);
  await world.startAgent(node);
  await waitFor("the move", async () => (await reconcile(), (await missing()) === undefined));
  expect(await files("db")).toEqual(["rows"]);
});

test.each(["take", "restore", "remove"] as const)(
  "a move is repeated if its writer dies at snapshots.%s",
  async (step) => {
    await using _ = await startFleet();
    await send(first, filler());
    await finish();
    const dying = spyOn(client.snapshots, step).mockRejectedValue(new Error("killed"));
    await refusal(send("Job/fill", set(1)));
    expect(await missing()).toContain("data-db-0");
    dying.mockRestore();
    await reconcile();
    expect([await files("db"), await volumes()]).toEqual([["rows"], ["data.0"]]);
  },
);

test("a filled claim replaces no earlier data of the pod", async () => {
  await using _ = await startFleet();
  await send(set(1));
  await (await pod("db")).write("old");
  await muster("delete --yes -f - --wait", set(1), first);
  await send(first, filler());
  await finish();
  await send("Job/fill", set(1));
  expect(await missing()).toContain("has other data");
  await send("PersistentVolumeClaim/data-db-0");
  await reconcile();
  expect(await files("db")).toEqual(["old"]);
});

test("a StatefulSet is refused if its filled claim is pruned", async () => {
  await using _ = await startFleet();
  const apply = "apply -f - --application shop --prune";
  await muster(apply, first, filler());
  await finish();
  expect(await refusal(muster(apply, set(1)))).toContain("apply that claim too");
  await muster("delete --yes -f - --wait", first, filler());
  expect(await refusal(send(set(1)))).toContain("apply that claim too");
  await muster(`${apply} --wait`, first, set(1));
  expect(await files("db")).toEqual(["rows"]);
});

describe("while the pod's data is in the shared volume", () => {
  const apply = "apply -f - --application shop --prune";
  async function lend(...claims: readonly KubernetesObject[]) {
    await muster(`${apply} --wait`, set(1));
    await (await pod("db")).write("old");
    await muster(apply, set(0), ...claims, filler());
    await finish();
  }

  test.each([[[]], [[first]]])("an undo of the release is refused", async (claims) => {
    await using _ = await startFleet();
    await lend(...claims);
    expect(await refusal(muster("rollout undo --application shop"))).toContain("apply its earlier file");
    await muster(`${apply} --wait`, set(1), ...claims);
    expect(await files("db")).toEqual(["old", "rows"]);
  });

  test("a rollback of the StatefulSet does not release it", async () => {
    await using _ = await startFleet();
    await muster(`${apply} --wait`, set(1, "", "securityContext: {runAsUser: 5}"));
    await lend();
    expect(await refusal(muster("rollout undo db"))).toContain("cannot be rolled back");
    expect(await refusal(client.scale(db, 1))).toContain("data-db-0");
  });

  always("the claim cannot be pruned or removed", async () => {
    await using _ = await startFleet();
    await lend(first);
    expect(await refusal(muster(apply, set(0)))).toContain("statefulset/db waits");
    expect(await refusal(muster("delete --yes -f -", first))).toContain("statefulset/db waits");
    await muster(`${apply} --wait`, set(1), first);
    await muster(apply, set(1));
    expect(await files("db")).toEqual(["old", "rows"]);
  });

  test("the claim can be removed together with its StatefulSet", async () => {
    await using _ = await startFleet();
    await lend(first);
    await muster("delete --yes -f - --wait", set(0), first, filler());
    await muster(`${apply} --wait`, set(1), first);
    expect(await files("db")).toEqual(["old", "rows"]);
  });
});

test("a slow writer's move keeps the writes of a pod that another writer has started", async () => {
  await using _ = await startFleet();
  await send(first, filler());
  await finish();
  const restore = client.snapshots.restore.bind(client.snapshots);
  const slow = spyOn(client.snapshots, "restore").mockImplementationOnce(async (request) => {
    await reconcile();
    await (await pod("db")).write("new");
    return restore(request);
  });
  await send(set(1));
  slow.mockRestore();
  expect((await client.snapshots.list({ namespace })).snapshots).toHaveLength(1);
});

test.each(["Job", "Deployment"])(
  "pruning first deletes the %s that a StatefulSet waits for",
  async (kind) => {
    await using _ = await startFleet();
    const apply = "apply -f - --application shop --prune";
    await muster(`${apply} --wait`, set(1));
    await (await pod("db")).write("old");
    await muster(apply, set(0), filler(kind));
    await (kind === "Job" ? finish("fill", "rows", 1) : (await pod("fill")).write("rows"));
    await muster(`${apply} --wait`, set(1));
    expect(await files("db")).toEqual(["old", "rows"]);
  },
);

test("two concurrent applies both wait until the pod runs with the data", async () => {
  await using _ = await startFleet();
  await send(first, filler());
  await finish();
  await Promise.all([muster("apply -f - --wait", set(1)), muster("apply -f - --wait", set(1))]);
  expect(await files("db")).toEqual(["rows"]);
});
