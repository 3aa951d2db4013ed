import { expect, test } from "bun:test";
import { withPlaceholders, type UnknownDeployment } from "../deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { singleContainer, type VolumeMount } from "../deployment/template.ts";
import type { DeploymentView } from "../views.ts";
import { exportingHolderSpec, holderSpec } from "./volume-holder.ts";
import {
  deploymentsOf,
  findUsers,
  isSharedVolume,
  mountedSharedVolumesOf,
  ownVolumesOf,
  storedUseOf,
  volumesOf,
} from "./volumes.ts";

const namespace = "shop";

function spec(name: string, mounts: readonly Partial<VolumeMount>[], copies?: 2): DeploymentSpec {
  const all = mounts.map((one, at): VolumeMount => ({
    kind: "volume",
    volume: "data",
    target: `/${at}`,
    readOnly: false,
    ...one,
  }));
  const template = singleContainer({ image: "web", mounts: all }, copies && { copies });
  return { namespace, name, replicas: 1, template };
}

function silent(name: string): UnknownDeployment {
  const freshness = { source: "charter", node: "", index: 0 } as const;
  return { id: name, namespace, name, status: "active", epoch: 1, voters: [], freshness };
}

function view(of: DeploymentSpec): DeploymentView {
  const base = withPlaceholders(silent(of.name));
  return { ...base, namespace: of.namespace, spec: of, freshness: { ...base.freshness, source: "steward" } };
}

const files = { volume: "files", shared: true } as const;
const uploads = { volume: "uploads", from: "volume--uploads" };
const specs = {
  web: spec("web", [{ perReplica: true }, files, { volume: "tmp", cache: true }]),
  worker: spec("worker", [files]),
  db: spec("db", [{ perReplica: true }], 2),
  dump: spec("dump", [{ from: "db/1" }]),
  gallery: spec("gallery", [uploads]),
  holder: holderSpec("uploads", { namespace }),
  foreign: { ...spec("other", [files]), namespace: "blog" },
};
const all = Object.values(specs).map(view);
const names = (found: readonly { readonly name: string }[]) => found.map(({ name }) => name);

test("each kind of mount has its owner, its storage and its roles", () => {
  const both = { stores: true, mounts: true };
  const guest = { storage: "replicated", stores: false, mounts: true } as const;
  expect([specs.web, specs.db, specs.dump, specs.gallery, specs.holder].flatMap(volumesOf)).toEqual([
    { name: "web", volume: "data", perReplica: true, storage: "plain", ...both },
    { volume: "files", storage: "plain", ...both },
    { name: "web", volume: "tmp", storage: "cache", stores: false, mounts: true },
    { name: "db", volume: "data", perReplica: true, storage: "replicated", ...both },
    { name: "db", replica: 1, volume: "data", ...guest },
    { volume: "uploads", ...guest },
    { volume: "uploads", storage: "replicated", stores: true, mounts: false },
  ]);
  expect(volumesOf(spec("twice", [{}, { readOnly: true }]))).toHaveLength(1);
});

test("own and shared volumes leave out caches, the volumes of other deployments and a holder's mount", () => {
  const { web, dump, gallery, holder } = specs;
  expect([web, dump, gallery, holder].flatMap(ownVolumesOf)).toMatchObject([{ name: "web", volume: "data" }]);
  expect([web, dump, gallery, holder].flatMap((one) => mountedSharedVolumesOf(one))).toEqual([
    "files",
    "uploads",
  ]);
  expect([web, gallery].flatMap((one) => mountedSharedVolumesOf(one, "plain"))).toEqual(["files"]);
});

test.each([
  [{ volume: "files" }, {}, ["web", "worker"]],
  [{ volume: "uploads" }, { role: "stores" }, ["volume--uploads"]],
  [{ volume: "uploads" }, { role: "mounts" }, ["gallery"]],
  [{ volume: "uploads" }, { storage: "plain" }, []],
  [{ volume: "data" }, {}, []],
  [{ name: "web" }, {}, ["web"]],
  [{ name: "web" }, { withShared: true }, ["web", "worker"]],
  [{ name: "db", replica: 0 }, {}, ["db"]],
  [{ name: "db", replica: 1 }, {}, ["db", "dump"]],
  [{ name: "db", replica: 1 }, { role: "stores" }, ["db"]],
] as const)("the deployments of %j with %j are %j", (data, search, found) => {
  expect(names(deploymentsOf({ namespace, ...data }, all, search))).toEqual([...found]);
});

test.each([
  [{ volume: "uploads" }, { role: "mounts" }, ["db", "job"]],
  [{ volume: "uploads" }, { role: "stores" }, ["db", "job", "volume--uploads"]],
  [{ name: "db" }, { role: "mounts" }, ["db", "job"]],
  [{ name: "db" }, { role: "stores" }, ["db"]],
] as const)("a search for %j with %j returns the silent deployments %j", (data, search, unknown) => {
  const listed = [
    ...["db", "job", "volume--uploads", "volume--other"].map(silent),
    { ...silent("old"), status: "deleting" as const },
    { ...silent("foreign"), namespace: "blog" },
  ];
  expect(names(findUsers({ namespace, ...data }, listed, search).unknown)).toEqual([...unknown]);
});

test("a deployment that is being deleted is no user", () => {
  const listed = [view(specs.web), { ...view(specs.worker), status: "deleting" as const }];
  expect(names(findUsers({ namespace, volume: "files" }, listed).users)).toEqual(["web"]);
});

test("a listed volume belongs to the use with its owner and its replica", () => {
  const exporting = exportingHolderSpec("uploads", { namespace });
  const storageOf = (of: DeploymentSpec, volume: string, name?: string) =>
    storedUseOf(of, 1, { namespace, volume, ...(name && { name }) })?.storage;
  expect([storageOf(specs.web, "data.1", "web"), storageOf(specs.web, "files")]).toEqual(["plain", "plain"]);
  expect(storageOf(specs.holder, "uploads", "volume--uploads")).toBe("replicated");
  expect(storageOf(exporting, "uploads")).toBe("plain");
  for (const [of, volume, name] of [
    [specs.web, "data.0", "web"],
    [specs.web, "files", "web"],
    [specs.web, "tmp", "web"],
    [specs.holder, "uploads"],
    [specs.gallery, "uploads"],
    [specs.foreign, "files"],
  ] as const)
    expect(storageOf(of, volume, name)).toBeUndefined();
});

test("a listed volume is shared if it has no owner, or its holder as the owner", () => {
  const owners = [undefined, "volume--up", "volume--down", "up"];
  expect(owners.map((name) => isSharedVolume({ name, volume: "up" }))).toEqual([true, true, false, false]);
});
