/** Resolves tags and pins to the images that were loaded for the fleet, and fetches those from other nodes. */
import type { Members } from "../../../core/cohort/messages.ts";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { isBuild } from "../../../model/images/load-choice.ts";
import type { NodeId } from "../../../model/ids.ts";
import { imageSummaryOf, type Image, type ImageSummary } from "../../../model/images/image.ts";
import { isTag, shortDigest, type Pin } from "../../../model/images/pin.ts";
import { isVisibleTo } from "../../../model/images/pull-access.ts";
import { commandName } from "../../../model/problems/advice-text.ts";
import { ImageError, type ImageStore } from "../../../ports/image-store.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Peers } from "../../peers/peers.ts";
import { covers, digestReference, runsOn } from "./load-index.ts";
import type { LoadRecord } from "./load-record.ts";
import { throwWithPruneHint } from "./load-use.ts";

export interface LoadResolverPorts {
  readonly record: LoadRecord;
  readonly images: ImageStore;
  readonly discovery: Discovery;
  readonly peers: Peers;
  readonly fleet: () => Members;
}

interface Source {
  readonly node: NodeId;
  readonly summary: ImageSummary;
}

/** The namespaces or patterns whose loads count. Undefined stands for all. */
type Namespaces = readonly string[] | undefined;

const findTimeoutMs = 2_000;
/** The number of nodes that are asked for an image at the same time. */
const findBatch = 16;

export class LoadResolver {
  readonly #ports: LoadResolverPorts;
  readonly #architecture: string;

  constructor(ports: LoadResolverPorts, architecture: string) {
    this.#ports = ports;
    this.#architecture = architecture;
    ports.discovery.serve(methods.findLoadedImage, ({ exposedPorts }) => exposedPorts !== undefined);
    ports.peers.handle(methods.findLoadedImage, async (_from, image) => {
      const reference = digestReference(image);
      if ((await ports.images.find(reference)) === undefined) return {};
      return imageSummaryOf(await ports.images.inspect(reference));
    });
  }

  /** Returns the loads of a tag or of `NAME@DIGEST`, newest first. */
  async loadsOf(reference: string, namespaces: Namespaces): Promise<readonly LoadEntry[]> {
    const { record, images } = this.#ports;
    await record.catchUp();
    if (record.isOverridden(reference) && isVisibleTo((await images.find(reference)) ?? {}, namespaces))
      return [];
    const loads = record.index.loadsOf(reference).filter((load) => isVisibleTo(load, namespaces));
    const [newest] = loads;
    return loads.filter((load) => !load.isRemoved && !(newest?.isRemoved === true && covers(newest, load)));
  }

  /** Returns the load that a reference with this pin means, or undefined if the image has another source. */
  async resolve(reference: string, namespaces: Namespaces, pin?: Pin): Promise<LoadEntry | undefined> {
    const { record, images } = this.#ports;
    const isLocal = (name: string): Promise<boolean> =>
      images.find(name).then((image) => image !== undefined && isVisibleTo(image, namespaces));
    const unpinned = async (): Promise<LoadEntry | undefined> =>
      (await this.loadsOf(reference, namespaces)).find((load) => !isTag(reference) || !isBuild(load));
    if (pin === undefined) return !isTag(reference) && (await isLocal(reference)) ? undefined : unpinned();
    if (pin.origin !== "node") return undefined;
    const known = record.index.pinned(reference, pin.digest, namespaces);
    if (known !== undefined) return known;
    if (await isLocal(digestReference({ reference, digest: pin.digest }))) return undefined;
    // The award may have arrived before the entry.
    await record.read();
    return record.index.pinned(reference, pin.digest, namespaces) ?? unpinned();
  }

  /** Returns whether a local image has its tag only from a load that the fleet has since removed. */
  isRemoved({ image, digest }: Pick<Pin, "image" | "digest">): boolean {
    const { record } = this.#ports;
    return record.index.pinned(image, digest)?.isRemoved === true && !record.isOverridden(image);
  }

  /** Returns whether a local image has its tag only from a build, which a replica may run only by a pin. */
  async needsPin({ image, digest }: Pick<Pin, "image" | "digest">, namespaces: Namespaces): Promise<boolean> {
    const loads = (await this.loadsOf(image, namespaces)).filter((load) => load.digest === digest);
    return loads.length > 0 && loads.every(isBuild);
  }

  /** Returns the image that this node runs for a load, if the tag was loaded for its architecture. */
  ownVariant(load: LoadEntry): LoadEntry | undefined {
    return this.#ports.record.index.variantOf(load, this.#architecture);
  }

  /** Returns this node's image for a load, and fetches it if necessary. Rejects with ImageError. */
  async ensure(load: LoadEntry, signal: AbortSignal, isStandby = false): Promise<Image> {
    const entry = this.ownVariant(load);
    if (entry === undefined) throw this.#noPlatform(load);
    const local = await this.#ports.images.find(digestReference(entry));
    if (local !== undefined) return local;
    const holders = this.#liveHolders(entry);
    // If the holders fail, a node that has run the image may still have it.
    const fetched =
      holders.length === 0
        ? undefined
        : await this.fetch(entry, holders, signal, isStandby).catch(() => undefined);
    if (fetched !== undefined) return fetched;
    const sources = await this.#search(entry);
    return this.fetch(
      entry,
      sources.map(({ node }) => node),
      signal,
      isStandby,
    );
  }

  fetch(entry: LoadEntry, nodes: readonly NodeId[], signal: AbortSignal, isStandby = false): Promise<Image> {
    const { images, record } = this.#ports;
    // A node has one image for each tag, and the newest load of any namespace gets the tag.
    const newest = record.index.currentOf(entry.reference).find((one) => runsOn(one, this.#architecture));
    const isTagged = newest?.digest === entry.digest && !record.isOverridden(entry.reference);
    // A restored fleet has no record of its loads, so the copy stores the namespaces too.
    const from = { nodes, isTagged, namespaces: entry.namespaces };
    return images
      .ensure(entry.reference, { signal, isStandby, digest: entry.digest, from })
      .catch(throwWithPruneHint);
  }

  /** Points this node's tag to the fleet's image, if the tag is loaded. Rejects with ImageError. */
  async updateTag(reference: string, signal: AbortSignal): Promise<void> {
    const load = await this.#newest(reference, undefined);
    const entry = load && this.ownVariant(load);
    if (entry === undefined) return;
    await this.ensure(entry, signal);
    await this.fetch(entry, [], signal);
  }

  /** Describes a loaded image without fetching it. Rejects with ImageError. */
  async summary(reference: string, namespaces: Namespaces): Promise<ImageSummary | undefined> {
    const entry = await this.#newest(reference, namespaces);
    if (entry === undefined) return undefined;
    const [holder] = await this.#query(entry, this.#liveHolders(entry));
    return (holder ?? (await this.#search(entry))[0])?.summary;
  }

  /** Returns the other nodes that most likely have layers of `image`: its earlier builds' holders come first. */
  likelyHolders(image = ""): readonly NodeId[] {
    const { record, fleet, peers } = this.#ports;
    const loads = [...record.index.loadsOf(image), ...record.index.entries];
    const holders = this.#liveHolders({ holders: [...new Set(loads.flatMap((load) => load.holders))] });
    const others = fleet().alive.flatMap(({ id }) => (id === peers.self ? [] : [id]));
    return [...new Set([...holders, ...others])].slice(0, findBatch);
  }

  async #newest(reference: string, namespaces: Namespaces): Promise<LoadEntry | undefined> {
    return isTag(reference)
      ? (await this.loadsOf(reference, namespaces))[0]
      : this.resolve(reference, namespaces);
  }

  #liveHolders({ holders }: Pick<LoadEntry, "holders">): readonly NodeId[] {
    const { fleet, peers, discovery } = this.#ports;
    if (discovery.isPartial)
      return holders.filter((id) => id !== peers.self && discovery.known(id)?.status !== "dead");
    const alive = new Set(fleet().alive.map(({ id }) => id));
    return holders.filter((id) => id !== peers.self && alive.has(id));
  }

  /** Returns some nodes that have the image. Rejects with ImageError if there is none. */
  async #search(entry: LoadEntry): Promise<readonly Source[]> {
    const { alive, suspect } = this.#ports.fleet();
    const nodes = [...alive.filter(({ architecture }) => runsOn(entry, architecture)), ...suspect].map(
      ({ id }) => id,
    );
    for (let at = 0; at < nodes.length; at += findBatch) {
      const sources = await this.#query(entry, nodes.slice(at, at + findBatch));
      if (sources.length > 0) return sources;
    }
    if (this.#ports.discovery.isPartial) {
      const { reference, digest } = entry;
      const { rows } = await this.#ports.discovery
        .query(methods.findLoadedImage, { reference, digest }, { limit: findBatch })
        .catch(() => ({ rows: [] }));
      if (rows.length > 0)
        return rows.map(({ member, response }) => ({
          node: member.id,
          summary: { exposedPorts: [], ...response },
        }));
    }
    throw new ImageError(
      `no reachable machine has the loaded image ${entry.reference} (${shortDigest(entry.digest)}); load it again with ${commandName("load-image")}`,
      { code: "not-here", reference: entry.reference },
    );
  }

  async #query({ reference, digest }: LoadEntry, nodes: readonly NodeId[]): Promise<readonly Source[]> {
    const calls = this.#ports.peers.callEach(
      nodes,
      methods.findLoadedImage,
      { reference, digest },
      findTimeoutMs,
    );
    const responses = await Promise.all(calls.map((call) => call.catch(() => undefined)));
    return nodes.flatMap((node, at) => {
      const { exposedPorts, ...rest } = responses[at] ?? {};
      return exposedPorts === undefined ? [] : [{ node, summary: { exposedPorts, ...rest } }];
    });
  }

  #noPlatform({ reference, architecture }: LoadEntry): ImageError {
    const wanted = this.#architecture;
    return new ImageError(
      `${reference} was loaded for ${architecture}, but this machine is ${wanted}; load an image for ${wanted} under the same name`,
      { code: "no-platform", reference, wanted, offered: [architecture] },
    );
  }
}
