/** The part of the fleet's state that one caller has needed, and the reads that bring it up to date. */
import type { MusterClient } from "../../../../client/muster-client.ts";
import type { ObjectKey } from "../../../../kubernetes/object.ts";
import { documentKeyOf } from "../../../../kubernetes/objects/records.ts";
import { hasNamespace, hasRoleIn, type Caller } from "../../../../model/permissions/caller.ts";
import type { NodeView } from "../../../../model/views.ts";
import type { WatchLine } from "../../../../model/watch/stream.ts";
import { possibleOwners } from "../objects/deployment-objects.ts";
import type { Inputs, Needs } from "../objects/kinds.ts";
import { DeploymentCache } from "./deployment-cache.ts";
import { DocumentCache } from "./document-cache.ts";
import { isKnown } from "../../../../model/deployment/listed-deployment.ts";
import { ingressProgram } from "../../../../model/ingress/site.ts";
import { ingressKey } from "../../../../model/ingress/status.ts";
import { isApplyRecord } from "../../../../model/deployment/release.ts";
import { generationsName } from "../../../../kubernetes/claims/stored-claims.ts";

export class FleetCache {
  readonly deployments: DeploymentCache;
  readonly documents: DocumentCache;
  readonly #client: MusterClient;
  readonly #caller: Caller;
  readonly #onChange: (namespace: string) => void;
  #nodes = new Map<string, NodeView>();
  /** Undefined until the first read of a Service. */
  #hasPartialViews: boolean | undefined;
  #isIngressReady: boolean | undefined;
  #namespaces: readonly string[] = [];
  /** The namespaces that had contents at the last read. The read is repeated until the watch agrees. */
  #occupied = new Set<string>();

  /** `onChange` gets the namespace "" for a change of the nodes or of the list of namespaces. */
  constructor(
    client: MusterClient,
    caller: Caller,
    signal: AbortSignal,
    onChange: (namespace: string) => void,
  ) {
    this.#client = client;
    this.#caller = caller;
    this.#onChange = onChange;
    this.deployments = new DeploymentCache(client, signal, onChange);
    this.documents = new DocumentCache(client, onChange);
  }

  readsDocuments(namespace: string | undefined): boolean {
    return hasRoleIn(this.#caller, "editor", namespace);
  }

  #needsDeployments({ deployments = false, documents }: Needs, namespace: string | undefined): boolean {
    return (
      deployments || (documents === "Service" && (this.#hasPartialViews || !this.readsDocuments(namespace)))
    );
  }

  inputs({ documents = "", related = [] }: Needs, namespace: string | undefined): Inputs {
    return {
      stored: this.readsDocuments(namespace) ? this.documents.objects(documents, namespace) : undefined,
      related: related.flatMap((kind) => this.documents.objects(kind, namespace)),
      isIngressReady: this.#isIngressReady,
      deployments: this.deployments.states(namespace),
      nodes: [...this.#nodes.values()].filter(({ status }) => status !== "left"),
      namespaces: this.#namespaces.filter((one) => one === (namespace ?? one)),
      hasPartialViews: this.#hasPartialViews === true,
    };
  }

  receive(line: WatchLine): void {
    if ("deployment" in line && line.deployment === ingressProgram) {
      this.#isIngressReady = "is" in line && line.is.running > 0;
      this.#onChange("");
    }
    if ("deployment" in line) this.deployments.receive(line);
    else if ("document" in line) this.documents.receive(line);
    else if ("node" in line) {
      if ("is" in line) this.#nodes.set(line.node, line.is);
      else if (line.fleetSize === undefined) this.#nodes.delete(line.node);
      this.#onChange("");
    }
  }

  /** Reads all that a list needs. Returns the names of the unavailable deployments. */
  async readAll(needs: Needs, namespace: string | undefined): Promise<readonly string[]> {
    await this.#readViewSetting(needs);
    const [unavailable] = await Promise.all([
      this.#needsDeployments(needs, namespace) ? this.deployments.readAll(needs, namespace) : [],
      needs.documents && this.readsDocuments(namespace) && this.documents.readAll(needs.documents, namespace),
      ...(needs.related ?? []).map(
        (kind) => this.readsDocuments(namespace) && this.documents.readAll(kind, namespace),
      ),
      needs.ingress && this.#readIngress(),
      needs.nodes && this.#readNodes(),
      needs.namespaces && this.#readNamespaces(),
    ]);
    return unavailable;
  }

  /** Reads all that one object needs. Rejects if the object may exist but cannot be read. */
  async readOne(needs: Needs, key: ObjectKey): Promise<void> {
    const { kind, namespace, name } = key;
    const { documents, namespaces, ...others } = needs;
    const document = documentKeyOf(key);
    if (documents === kind && this.readsDocuments(document.namespace)) {
      await this.#readViewSetting(needs);
      const deployments = this.#needsDeployments(needs, namespace);
      await Promise.all([this.documents.read(document), this.readAll({ ...others, deployments }, namespace)]);
      if (namespaces && !this.documents.slots.at(document).value?.stored) await this.#readNamespaces();
    } else if (namespace !== undefined && documents === undefined && !needs.history)
      await Promise.all(
        possibleOwners(kind, name).map((name) => this.deployments.read({ namespace, name }, needs)),
      );
    else await this.readAll(needs, namespace);
  }

  /** Returns the reads that the watch has made necessary, each with an id. */
  pendingReads(needs: Needs, namespace: string | undefined): ReadonlyMap<string, () => Promise<void>> {
    const reads = new Map<string, () => Promise<void>>();
    if (this.#needsDeployments(needs, namespace))
      for (const key of this.deployments.outdated(needs, namespace))
        reads.set(`${key.namespace}/${key.name}`, () => this.deployments.read(key, needs));
    // The watch has no Leases. This read is always pending, so it is repeated at each retry.
    if (needs.documents === "Lease")
      return reads.set(`leases:${namespace}`, () => this.documents.readAll("Lease", namespace));
    for (const kind of [needs.documents ?? [], needs.related ?? []].flat())
      for (const key of this.documents.outdated(kind, namespace))
        reads.set(`${key.namespace}/${key.name}`, () => this.documents.read(key));
    if (needs.namespaces && !Bun.deepEquals(this.#occupied, this.#namespacesInWatch()))
      reads.set("", () => this.#readNamespaces());
    return reads;
  }

  #namespacesInWatch(): Set<string> {
    const slots = [...this.deployments.slots.in(undefined), ...this.documents.slots.in(undefined)];
    return new Set(
      slots.filter(({ key, watched }) => watched && keepsNamespace(key)).map(({ key }) => key.namespace),
    );
  }

  async #readIngress(): Promise<void> {
    if (!hasRoleIn(this.#caller, "viewer", ingressKey.namespace)) return;
    const listed = await this.#client.deployments(ingressKey.namespace);
    this.#isIngressReady = listed.some(
      (one) => one.name === ingressKey.name && isKnown(one) && one.running > 0,
    );
  }

  async #readViewSetting({ documents }: Needs): Promise<void> {
    if (documents === "Service") this.#hasPartialViews ??= (await this.#client.status()).view !== undefined;
  }

  async #readNodes(): Promise<void> {
    const page = await this.#client.listNodes({});
    // A machine that has joined again shares its name with its dead predecessor.
    const nodes = page.nodes.toSorted((a, b) => Number(a.status === "alive") - Number(b.status === "alive"));
    // An incomplete list proves no removal.
    const kept = page.coverage === undefined ? [] : this.#nodes.values();
    this.#nodes = new Map([...kept, ...nodes].map((node) => [node.name, node]));
    this.#onChange("");
  }

  async #readNamespaces(): Promise<void> {
    const watched = this.#namespacesInWatch();
    const [listed, documents] = await Promise.all([
      this.#client.namespaces(),
      this.readsDocuments(undefined) ? this.#client.documents.list(undefined) : [],
    ]);
    this.#occupied = new Set([
      ...watched,
      ...listed.filter(({ deployments }) => deployments > 0).map(({ name }) => name),
      ...documents.filter(keepsNamespace).map(({ namespace }) => namespace),
    ]);
    const names = new Set(["default", ...this.#occupied, ...listed.map(({ name }) => name)]);
    this.#namespaces = [...names].filter((name) => hasNamespace(this.#caller, name));
    this.#onChange("");
  }
}

/** Returns false for the records that outlive a deleted namespace. */
function keepsNamespace(key: { readonly name: string }): boolean {
  return !isApplyRecord(key) && key.name !== generationsName;
}
