/** Reads the objects and deployments of a namespace. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readCredentials } from "../pod-api/credentials.ts";
import { podApiName, type PodCredentials } from "../pod-api/tokens.ts";
import { readAll } from "../../client/queries/known-views.ts";
import { isKnown, unknownProblem, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { claimedPlaces } from "../../model/network/port-claims.ts";
import { hasCode, ProblemError } from "../../model/problems/problem.ts";
import type { Document, DocumentKey } from "../../model/storage/document.ts";
import type { DeploymentView } from "../../model/views.ts";
import { idOf, keyOf, type KubernetesObject, type ObjectKey } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { objectInDeployment, objectInDocument, objectKeyOf, specOf } from "./records.ts";
import type { StoredObject } from "./stored-object.ts";
import { refuseOutdatedFleet } from "../../client/queries/outdated-fleet.ts";
import { addHiddenPorts } from "./hidden-ports.ts";
import { allPortsOf } from "../../model/network/published-aliases.ts";
import type { Bindings } from "../claims/binding.ts";

const parallelReads = 8;
export const helmReleasePrefix = "sh.helm.release.v1.";

export class NamespaceSnapshot {
  readonly namespace: string;
  /** The documents and the active deployments, by name, whether or not they store an object. */
  readonly documents = new Map<string, Document>();
  readonly deployments = new Map<string, DeploymentView>();
  /** The deployments of which no cohort member has responded. */
  readonly unknown = new Set<string>();
  /** Set after a write that the snapshot does not reflect. */
  isOutdated = false;
  /** Set if the namespace has the add-on pod-api. */
  podCredentials: PodCredentials | undefined;
  readonly #inDocuments = new Map<string, StoredObject>();
  readonly #workloads = new Map<string, StoredObject>();

  constructor(namespace: string) {
    this.namespace = namespace;
  }

  get objects(): readonly StoredObject[] {
    return [...this.#inDocuments.values(), ...this.#workloads.values()];
  }

  /** Throws if the object may exist but cannot be read. */
  get(key: ObjectKey): StoredObject | undefined {
    if (!isWorkload(key)) return this.#inDocuments.get(idOf(key));
    if (this.unknown.has(key.name))
      throw new ProblemError(unknownProblem({ namespace: this.namespace, name: key.name }));
    const stored = this.#workloads.get(key.name);
    return stored?.object.kind === key.kind ? stored : undefined;
  }

  /** Both setters take an unchanged object from `previous`, because parsing is most of a snapshot's cost. */
  setDocument(name: string, document: Document | undefined, previous: NamespaceSnapshot = this): void {
    const key = objectKeyOf({ namespace: this.namespace, name });
    const known = key && previous.documents.get(name) === document ? previous.get(key) : undefined;
    if (key !== undefined)
      assign(this.#inDocuments, idOf(key), document && (known ?? objectInDocument(document)));
    assign(this.documents, name, document);
  }

  setDeployment(
    name: string,
    listed: ListedDeployment | undefined,
    previous: NamespaceSnapshot = this,
  ): void {
    const isActive = listed?.status === "active";
    const view = isActive && isKnown(listed) ? listed : undefined;
    if (isActive && view === undefined) this.unknown.add(name);
    else this.unknown.delete(name);
    const isSame = Bun.deepEquals(previous.deployments.get(name)?.spec, view?.spec);
    assign(this.deployments, name, view);
    assign(
      this.#workloads,
      name,
      isSame ? previous.#workloads.get(name) : view && objectInDeployment(view.spec),
    );
  }
}

function assign<Value>(map: Map<string, Value>, key: string, value: Value | undefined): void {
  if (value === undefined) map.delete(key);
  else map.set(key, value);
}

/** Returns whether the object is one of Helm's release Secrets, which are large and affect no workload. */
export function isHelmRelease({ kind, name }: ObjectKey): boolean {
  return kind === "Secret" && name.startsWith(helmReleasePrefix);
}

/** Only an operator can have set `api`. */
export function hasPodApi({ deployments, unknown }: NamespaceSnapshot): boolean {
  return unknown.has(podApiName) || deployments.get(podApiName)?.spec.template.api !== undefined;
}

interface ReadOptions {
  /** Reads only the documents of these kinds. Such a snapshot cannot be translated. */
  readonly kinds?: readonly string[];
  readonly skipsHelmReleases?: boolean;
  /** An earlier snapshot, whose unchanged documents need not be fetched again. */
  readonly previous?: NamespaceSnapshot | undefined;
}

export async function readNamespace(
  client: MusterClient,
  namespace: string,
  { skipsHelmReleases = false, kinds, previous }: ReadOptions = {},
): Promise<NamespaceSnapshot> {
  const snapshot = new NamespaceSnapshot(namespace);
  // The deployments come first. A spec that a concurrent writer computed from newer documents then fails
  // this reader's If-Match, and is not overwritten with a spec from older documents.
  for (const listed of await readAll(() => allDeployments(client, namespace)))
    snapshot.setDeployment(listed.name, listed, previous);
  const pending = (await client.documents.list(namespace)).values();
  const read = async (): Promise<void> => {
    for (const listed of pending) {
      const key = objectKeyOf(listed);
      if (key === undefined || (skipsHelmReleases && isHelmRelease(key))) continue;
      if (kinds?.includes(key.kind) === false) continue;
      const known = previous?.documents.get(listed.name);
      const isCurrent = known !== undefined && known.etag === listed.etag;
      snapshot.setDocument(listed.name, isCurrent ? known : await client.documents.get(listed), previous);
    }
  };
  await Promise.all(Array.from({ length: parallelReads }, read));
  if (kinds === undefined && hasPodApi(snapshot))
    snapshot.podCredentials = previous?.podCredentials ?? (await readCredentials(client, namespace));
  // Without a workload's labels, the policies of the others would stop allowing its connections.
  const [name] = snapshot.unknown;
  if (name !== undefined && snapshot.objects.some(({ object }) => object.kind === "NetworkPolicy"))
    throw new ProblemError(unknownProblem({ namespace, name }, "the network policies cannot be evaluated"));
  return snapshot;
}

function allDeployments(client: MusterClient, namespace: string): Promise<readonly ListedDeployment[]> {
  return client.deployments(namespace, { complete: true });
}

/** Returns an active deployment. Returns undefined only if there is none. */
export async function findDeployment(
  client: MusterClient,
  key: DocumentKey,
): Promise<DeploymentView | undefined> {
  if (!/^[a-z\d]([a-z\d-]{0,61}[a-z\d])?$/.test(key.name)) return undefined;
  try {
    const view = await client.inspect(key);
    return view.status === "active" ? view : undefined;
  } catch (error) {
    if (hasCode(error, "not-found")) return undefined;
    if (!hasCode(error, "no-quorum")) throw error;
    // Most directory nodes of the name are away. The namespace's index still says whether the name exists.
    if ((await allDeployments(client, key.namespace)).some(({ name }) => name === key.name)) throw error;
    return undefined;
  }
}

/** The facts from outside the namespace that a change depends on. */
export interface ChangeContext {
  readonly bindings?: Bindings;
  readonly isOperator: boolean;
  /** Whether Helm is installing or upgrading a release of the namespace through this writer. */
  readonly isReleasePending?: boolean;
  /** By name, the workloads that this writer has created while they lacked an object. */
  readonly createdWorkloads?: ReadonlyMap<string, KubernetesObject>;
  /** Names and patterns. Read only if a CronJob is being written. */
  readonly namespacesWithQuota?: readonly string[] | undefined;
  readonly hasPartialViews?: boolean;
  readonly nowMs: number;
  readonly newUid: () => string;
  /** The published ports, such as `80/tcp`. `planChanges` adds the ports that it assigns. */
  readonly takenPorts: Set<string>;
  /** The cluster-scoped objects among those being written. */
  readonly clusterObjects: readonly KubernetesObject[];
}

export async function readChangeContext(
  client: MusterClient,
  objects: readonly KubernetesObject[],
): Promise<ChangeContext> {
  const all = objects.some(isPublishedService) ? await client.deployments(undefined) : [];
  const ports = all.filter(isKnown).flatMap(({ spec }) => claimedPlaces(allPortsOf(spec)));
  const [{ role }, { view }] = await Promise.all([
    client.self(),
    client.status(),
    refuseOutdatedFleet(client),
  ]);
  const takenPorts = new Set(ports.map(({ port, protocol }) => `${port}/${protocol}`));
  if (role !== "operator")
    for (const service of objects.filter(isPublishedService))
      await addHiddenPorts(client, service, takenPorts);
  const namespaces = objects.some(({ kind }) => kind === "CronJob")
    ? await client.namespacesAndPatterns()
    : undefined;
  return {
    isOperator: role === "operator",
    namespacesWithQuota: namespaces?.flatMap(({ name, quota }) => (quota ? name : [])),
    hasPartialViews: view !== undefined,
    nowMs: Date.now(),
    newUid: () => crypto.randomUUID(),
    takenPorts,
    clusterObjects: objects.filter((object) => keyOf(object).namespace === undefined),
  };
}

function isPublishedService(object: KubernetesObject): boolean {
  const { type } = specOf(object);
  return object.kind === "Service" && (type === "NodePort" || type === "LoadBalancer");
}
