/**
 * Writes kubernetes.json.gz: the documents and specs that each release stores for kubernetes.yaml, and the same after
 * a reconciliation by the last release. Run it with `bun test/releases/kubernetes.record.ts`.
 */
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { MusterClient } from "../../src/client/muster-client.ts";
import { keyOf } from "../../src/kubernetes/object.ts";
import { isWorkload } from "../../src/kubernetes/resources.ts";
import { validated } from "../../src/kubernetes/translate/testing/objects.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { DocumentSpec } from "../../src/model/storage/document.ts";
import { parseManifests } from "../kubernetes/upgrades.ts";
import { createMemoryNode } from "../memory-node.ts";
import { lastRelease, releases, type Release } from "./releases.ts";

/** The specs have plain secrets, because only the recording's fleet could open sealed ones. */
export interface StoredNamespace {
  readonly documents: readonly DocumentSpec[];
  readonly specs: readonly DeploymentSpec[];
}

export type Recording = Readonly<Record<string, Record<"stored" | "reconciled", StoredNamespace>>>;

const root = join(import.meta.dir, "../..");
const directory = mkdtempSync(join(tmpdir(), "muster-releases-"));
const objects = parseManifests(await Bun.file(join(import.meta.dir, "kubernetes.yaml")).text())
  .map(validated)
  .toSorted((a, b) => Number(isWorkload(a)) - Number(isWorkload(b)));

/** Returns the release's own client and object store. The client adds each spec that it declares to `specs`. */
async function connect({ commit }: Release, socketPath: string, specs: Map<string, DeploymentSpec>) {
  await Bun.$`git archive --prefix=${commit}/ ${commit} src package.json | tar -x -C ${directory}`.cwd(root);
  const load = (path: string) => import(join(directory, commit, "src", path));
  const client: MusterClient = new (await load("client/muster-client.ts")).MusterClient(socketPath);
  const declare = client.declare.bind(client);
  client.declare = async (spec, options) => {
    const written = await declare(spec, options);
    // A finished Job's spec repeats the sealed values of the stored one.
    const plain = specs.get(spec.name)?.template.ownConfigs ?? [];
    const ownConfigs = spec.template.ownConfigs?.map(
      (one) => plain.find(({ name }) => name === one.name) ?? one,
    );
    specs.set(spec.name, { ...spec, template: { ...spec.template, ...(ownConfigs && { ownConfigs }) } });
    return written;
  };
  return {
    client,
    store: (await load("kubernetes/objects/object-store.ts")).openObjectStore(client, console.error),
  };
}

async function record(release: Release): Promise<Recording[string]> {
  const node = await createMemoryNode({ nodes: 3 });
  const specs = new Map<string, DeploymentSpec>();
  const last = await connect(lastRelease, node.socketPath, specs);
  async function read(): Promise<StoredNamespace> {
    const listed = await last.client.documents.list("shop");
    const documents = await Promise.all(listed.map((one) => last.client.documents.get(one)));
    return { documents: documents.flatMap((one) => one ?? []), specs: [...specs.values()] };
  }
  const { store } = await connect(release, node.socketPath, specs);
  for (const object of objects)
    if (Bun.semver.order(release.version, object.metadata.annotations?.["before"] ?? "999.0.0") < 0)
      await store.write(keyOf(object), () => ({ object }));
  await store.close();
  const stored = await read();
  await last.store.flush("shop", { force: true });
  await last.store.close();
  const reconciled = await read();
  await node.close();
  return { stored, reconciled };
}

try {
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  const recording: Record<string, Recording[string]> = {};
  // Earlier releases had no Kubernetes objects.
  for (const release of releases.filter(({ protocol }) => protocol >= 4))
    recording[release.version] = await record(release);
  await Bun.write(join(import.meta.dir, "kubernetes.json.gz"), Bun.gzipSync(JSON.stringify(recording)));
} finally {
  rmSync(directory, { recursive: true });
}
