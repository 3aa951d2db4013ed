/**
 * Copies a registry's image from other nodes, manifest included. The digest must be known, so the content is
 * verified as in a pull. A node offers a private image only to the namespaces that may run it there.
 */
import type { Members } from "../../core/cohort/messages.ts";
import type { NodePolicy } from "../../model/fleet/node-policy.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Image, ImageSummary } from "../../model/images/image.ts";
import { mayUseImage, type PullAccess } from "../../model/images/pull-access.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import {
  ImageError,
  type ImageErrorInfo,
  type ImageStore,
  type PeerSource,
} from "../../ports/image-store.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";

export interface PeerImagesPorts {
  readonly images: ImageStore;
  readonly peers: Peers;
  readonly discovery: Pick<Discovery, "isPartial" | "serve" | "query" | "behind">;
  readonly fleet: () => Members;
  readonly clock: Clock;
}

export interface PeerImagesOptions {
  readonly layerSharing?: "on" | "off" | undefined;
  readonly policy?: Pick<NodePolicy, "refuseNamespaces"> | undefined;
}

type EnsureOptions = Parameters<ImageStore["ensure"]>[1] & { readonly access: PullAccess };
type Query = Readonly<Record<"name" | "digest" | "namespace", string>>;

/** A registry that sends no layer for this long may be unreachable, and its retries would take minutes. */
const registrySilenceMs = 2_000;
const findTimeoutMs = 2_000;
/** The number of nodes that are asked at the same time. */
const findBatch = 16;

const registryFailures: ReadonlySet<ImageErrorInfo["code"]> = new Set([
  "not-found",
  "unauthorized",
  "registry-unreachable",
  "rate-limited",
  "plain-http",
]);

/** Returns whether a pull failed because the registry lacks the image or cannot be used. */
export function isRegistryFailure(error: unknown): boolean {
  return error instanceof ImageError && registryFailures.has(error.info.code);
}

export class PeerImages {
  readonly #ports: PeerImagesPorts;
  readonly #isSharing: boolean;

  constructor(ports: PeerImagesPorts, { layerSharing, policy }: PeerImagesOptions) {
    this.#ports = ports;
    this.#isSharing = layerSharing !== "off";
    const refused = policy?.refuseNamespaces ?? [];
    ports.discovery.serve(methods.findPulledImage, ({ isPrivate }) => isPrivate !== undefined);
    ports.peers.handle(methods.findPulledImage, async (_from, { name, digest, namespace }) => {
      const isOffered = this.#isSharing && !refused.includes(namespace);
      const image = isOffered ? await ports.images.find(`${name}@${digest}`) : undefined;
      if (image === undefined || !mayUseImage(image, namespace)) return {};
      // Loaded images have their own rules, and `load --local` keeps an image on its machine.
      if ((await ports.images.pinOf(name, image.digest))?.origin === "node") return {};
      // This node's own login may have pulled the image, so a refused namespace must not get it through the copy.
      return { isPrivate: image.namespaces !== undefined || refused.length > 0, manifest: image.digest };
    });
    ports.discovery.serve(
      methods.describeImage,
      ({ summary, isUnknown }) => (summary ?? isUnknown) !== undefined,
    );
    // This node may have a login, a mirror or a local registry that the caller lacks.
    ports.peers.handle(methods.describeImage, async (_from, { reference, namespaces }) => {
      const abort = new AbortController();
      const cancel = ports.clock.at(ports.clock.now() + findTimeoutMs, () => abort.abort());
      try {
        return { summary: await ports.images.summaryOf(reference, abort.signal, namespaces) };
      } catch (error) {
        return error instanceof ImageError && error.info.code === "not-found" ? {} : { isUnknown: true };
      } finally {
        cancel();
      }
    });
  }

  /** Describes an image that another node has or can pull. Resolves to `none` only if all live nodes are certain. */
  async describe(
    reference: string,
    namespaces?: readonly string[],
  ): Promise<ImageSummary | "none" | "unknown"> {
    const { discovery, fleet } = this.#ports;
    if (discovery.behind(7).length > 0) return "unknown";
    const found = await discovery
      .query(
        methods.describeImage,
        { reference, ...(namespaces && { namespaces }) },
        { limit: findBatch, timeoutMs: findTimeoutMs },
      )
      .catch(() => undefined);
    const isDead = (name: string): boolean => fleet().dead.some((node) => node.name === name);
    const isComplete = found?.coverage === 1 && found.rows.length === 0 && found.unreachable.every(isDead);
    return (
      found?.rows.find(({ response }) => response.summary)?.response.summary ??
      (isComplete ? "none" : "unknown")
    );
  }

  /**
   * Like `ImageStore.ensure`, with other nodes as a further source if the digest is known: `holders` before the
   * registry, and any node if the registry fails or is silent. Rejects with the registry's error.
   */
  async ensure(reference: string, options: EnsureOptions, holders: readonly NodeId[]): Promise<Image> {
    const { images, clock } = this.#ports;
    const [name = "", digest = options.digest] = reference.split("@");
    if (digest === undefined || options.pull === "never" || !this.#isSharing)
      return images.ensure(reference, options);
    const query = { name, digest, namespace: options.access.namespace };
    const done = new AbortController();
    const signal = AbortSignal.any([options.signal, done.signal]);
    const copy = (from: PeerSource | undefined): Promise<Image | undefined> | undefined =>
      from && images.ensure(reference, { ...options, signal, digest, from }).catch(() => undefined);
    const copied = holders.length === 0 ? undefined : await copy(await this.#ask(query, holders));
    if (copied !== undefined) return copied;
    let isReceiving = false;
    let fromAnyNode: Promise<Image | undefined> | undefined;
    const search = (): Promise<Image | undefined> => (fromAnyNode ??= this.#search(query).then(copy));
    const pulled = images
      .ensure(reference, { ...options, signal, onProgress: ({ bytes }) => void (isReceiving ||= bytes > 0) })
      .catch(
        async (error: unknown) => (isRegistryFailure(error) && (await search())) || Promise.reject(error),
      );
    const hedged = pause(clock, registrySilenceMs, signal).then(
      async () => (!signal.aborted && !isReceiving && (await search())) || pulled,
    );
    return Promise.race([pulled, hedged]).finally(() => done.abort());
  }

  async #search(query: Query): Promise<PeerSource | undefined> {
    const { fleet, discovery } = this.#ports;
    const nodes = fleet().alive.map(({ id }) => id);
    for (let at = 0; at < nodes.length; at += findBatch) {
      const source = await this.#ask(query, nodes.slice(at, at + findBatch));
      if (source !== undefined) return source;
    }
    if (!discovery.isPartial) return undefined;
    const { rows } = await discovery
      .query(methods.findPulledImage, query, { limit: findBatch })
      .catch(() => ({ rows: [] }));
    const responses = rows.map(({ member, response }) => ({ node: member.id, ...response }));
    return sourceOf(responses, query);
  }

  async #ask(query: Query, all: readonly NodeId[]): Promise<PeerSource | undefined> {
    const { peers } = this.#ports;
    const nodes = all.filter((node) => node !== peers.self);
    const calls = peers.callEach(nodes, methods.findPulledImage, query, findTimeoutMs);
    const responses = nodes.map(async (node, at) => ({ node, ...(await calls[at]?.catch(() => undefined)) }));
    return sourceOf(await Promise.all(responses), query);
  }
}

function sourceOf(
  responses: readonly { readonly node: NodeId; readonly isPrivate?: boolean; readonly manifest?: string }[],
  { namespace }: Query,
): PeerSource | undefined {
  const holders = responses.filter(({ isPrivate }) => isPrivate !== undefined);
  if (holders.length === 0) return undefined;
  const manifests = holders.flatMap(({ manifest }) => manifest ?? []);
  const namespaces = holders.some(({ isPrivate }) => isPrivate) ? [namespace] : undefined;
  const pulled = manifests.length === holders.length ? { manifests } : {};
  return { nodes: holders.map(({ node }) => node), isTagged: false, namespaces, pulled };
}
