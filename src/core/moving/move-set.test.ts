import { expect, test } from "bun:test";
import { volumeLabel, type MoveRequest } from "../../model/storage/volume-move.ts";
import { singleContainer, type VolumeMount } from "../../model/deployment/template.ts";
import { moveSetOf, type MovableDeployment } from "./move-set.ts";

const namespace = "shop";

function mover(
  name: string,
  dataNodes: readonly string[],
  mounts: Readonly<Record<string, Partial<VolumeMount>>>,
): MovableDeployment {
  const all = Object.entries(mounts).map(([volume, more]): VolumeMount => ({
    kind: "volume",
    volume,
    target: `/${volume}`,
    readOnly: false,
    ...more,
  }));
  const spec = { namespace, name, replicas: 0, template: singleContainer({ image: "web", mounts: all }) };
  const placed = dataNodes.map((node, replica) => ({ replica, node, nodeName: node }));
  return { id: name, namespace, name, spec, replicas: [], homes: placed };
}

function moved(
  request: Partial<MoveRequest>,
  labels: readonly string[],
  ...deployments: readonly MovableDeployment[]
) {
  const stored = labels.map((label) => {
    const [name = "", volume] = label.split("/");
    const owner = { deployment: name, namespace };
    return volume === undefined ? { owner, volume: name } : { owner: { ...owner, name }, volume };
  });
  const { volumes, parties: movedDeployments } = moveSetOf(
    { namespace, ...request },
    { node: "n1", stored, deployments },
  );
  return [
    ...volumes.map(volumeLabel),
    ...movedDeployments.map(({ name, slots }) => `${name} ${slots.join()}`),
  ];
}

test("replicas that share a volume on the node move together, with unmounted volumes but without caches", () => {
  const db = mover("db", ["n1", "n2", "n1"], { data: {}, tmp: { cache: true } });
  const all = ["db/data", "db/tmp", "db/former", "other/data"];
  expect(moved({ name: "db", replica: 0 }, all, db)).toEqual(["db/data", "db/former", "db 0,2"]);
});

test("a replica with its own volumes moves alone, and an outdated copy of another slot stays", () => {
  const all = ["db/data.0", "db/data.1", "db/data.2"];
  const db = (...dataNodes: readonly string[]): MovableDeployment =>
    mover("db", dataNodes, { data: { perReplica: true } });
  expect(moved({ name: "db", replica: 2 }, all, db("n1", "n2", "n1"))).toEqual(["db/data.2", "db 2"]);
  expect(moved({ name: "db", replica: 0 }, all, db("n1", "n2"))).toEqual(["db/data.0", "db/data.2", "db 0"]);
});

test("deployments that share volumes move together, also transitively", () => {
  const shared = { shared: true } as const;
  const deployments = [
    mover("far", ["n1"], { b: shared, own: {} }),
    mover("between", ["n1", "n1"], { a: shared, b: shared }),
    mover("apart", ["n1"], { c: shared }),
  ];
  expect(moved({ volume: "a" }, ["a", "b", "c", "far/own"], ...deployments)).toEqual([
    "a",
    "b",
    "far/own",
    "between 0,1",
    "far 0",
  ]);
});

test("a job's own volume moves with its shared volume, although its cohort has missed the last move", () => {
  const shared = { shared: true } as const;
  const db = mover("db", ["n1"], { books: shared });
  const job = mover("job", ["n2"], { books: shared, reports: {} });
  const both = ["books", "job/reports"];
  expect(moved({ volume: "books" }, both, db, job)).toEqual([...both, "db 0", "job 0"]);
  expect(moved({ volume: "books" }, ["books"], db, job)).toEqual(["books", "db 0"]);
});
