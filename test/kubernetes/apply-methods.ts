/** Compares the results of `muster apply`, `kubectl apply` and server-side apply, each on an in-memory agent. */
import { MusterClient } from "../../src/client/muster-client.ts";
import { isKnown } from "../../src/model/deployment/listed-deployment.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { KubernetesApi } from "../kubernetes-clients.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { notYet, waitFor } from "../wait-for.ts";

const capacity = { cpuMillis: 64_000, memoryBytes: 64 * 1024 ** 3 };

const methods: Readonly<Record<string, (node: MemoryNode, text: string) => Promise<void>>> = {
  async "muster apply"(node, text) {
    const { code, errors } = await node.muster("apply -f -", text);
    if (code !== 0) throw new Error(`muster apply exited with ${code}: ${errors}`);
  },
  "kubectl apply in reverse order": (node, text) =>
    kubectl(
      node,
      "apply -f -",
      text
        .split(/^---\n/m)
        .toReversed()
        .join("---\n"),
    ),
  "kubectl apply --server-side": (node, text) => kubectl(node, "apply --server-side -f -", text),
};

async function kubectl(node: MemoryNode, words: string, text: string): Promise<void> {
  const api = new KubernetesApi(node.socketPath);
  await api.kubectl(words, text).finally(() => api.close());
  if (api.log.length > 0) throw new Error(api.log.join("\n"));
}

export interface Comparison {
  readonly deployments: number;
  readonly replicas: number;
  readonly differences: readonly string[];
}

/** Applies the manifests with each method on a new agent, and then again with every method. */
export async function compareApplyMethods(text: string): Promise<Comparison> {
  const images = [...text.matchAll(/\bimage: *["']?([^\s"']+)/g)].map(([, image = ""]) => image);
  const differences: string[] = [];
  let expected: readonly DeploymentView[] | undefined;
  for (const [first, apply] of Object.entries(methods)) {
    const node = await createMemoryNode({ images, capacity });
    try {
      await apply(node, text);
      const before = await untilPlaced(node);
      expected ??= before;
      differences.push(...differingPaths(specsOf(expected), specsOf(before), `${first}: specs`));
      for (const [second, applyAgain] of Object.entries(methods)) {
        await applyAgain(node, text);
        const after = await untilPlaced(node);
        differences.push(
          ...differingPaths(specsOf(before), specsOf(after), `${second} after ${first}: specs`),
          ...differingPaths(instancesOf(before), instancesOf(after), `${second} after ${first}: instances`),
        );
      }
    } finally {
      await node.close();
    }
  }
  return { deployments: expected?.length ?? 0, replicas: instancesOf(expected ?? []).length, differences };
}

/** Waits until every deployment has exactly its replicas, all of the current template. */
function untilPlaced(node: MemoryNode): Promise<readonly DeploymentView[]> {
  return waitFor("all replicas are placed", async () => {
    const listed = await new MusterClient(node.socketPath).deployments(undefined);
    const views = listed.filter(isKnown);
    const pending = views.find(
      ({ replicas, desired, templateHash }) =>
        replicas.length !== desired || replicas.some((replica) => replica.templateHash !== templateHash),
    );
    if (pending !== undefined) return notYet(JSON.stringify({ ...pending, spec: undefined }));
    return views.length === listed.length && views;
  });
}

function specsOf(views: readonly DeploymentView[]): Record<string, DeploymentSpec> {
  return Object.fromEntries(
    views.map(({ name, spec }) => [name, { ...spec, template: { ...spec.template, document: "" } }]),
  );
}

function instancesOf(views: readonly DeploymentView[]): readonly string[] {
  return views
    .flatMap(({ name, replicas }) => replicas.map(({ promise }) => `${name} ${promise}`))
    .toSorted();
}

function differingPaths(a: unknown, b: unknown, path: string): readonly string[] {
  if (!(a instanceof Object && b instanceof Object))
    return a === b ? [] : [`${path} is ${JSON.stringify(b)} instead of ${JSON.stringify(a)}`];
  return Object.keys({ ...a, ...b }).flatMap((key) =>
    differingPaths(Reflect.get(a, key), Reflect.get(b, key), `${path}.${key}`),
  );
}
