/** Passes an image that this node cannot run to a member of its architecture, which loads it for the fleet. */
import type { LoadOptions } from "../../../api/images.ts";
import type { Members } from "../../../core/cohort/messages.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Image } from "../../../model/images/image.ts";
import type { ImageDistribution } from "../../../model/images/loaded-image.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { ForeignImage, ImageStore } from "../../../ports/image-store.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Peers } from "../../peers/peers.ts";

export interface LoadForwardingPorts {
  readonly images: ImageStore;
  readonly discovery: Discovery;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly fleet: () => Members;
  readonly refusal: (reference: string) => string | undefined;
  readonly publish: (image: Image, options: LoadOptions, signal: AbortSignal) => Promise<ImageDistribution>;
}

interface Loaded {
  readonly image: Image;
  readonly distribution: ImageDistribution;
}

/** Empty while the load is running. */
interface Result {
  readonly loaded?: Loaded;
  readonly failure?: string;
}

const attemptsMax = 3;
const longPollMs = 2_000;
const callTimeoutMs = 30_000;

export class LoadForwarding {
  readonly #ports: LoadForwardingPorts;
  readonly #closing = new AbortController();
  readonly #incoming = new Map<string, Promise<Result>>();

  constructor(ports: LoadForwardingPorts) {
    this.#ports = ports;
    const { peers, clock } = ports;
    peers.handle(methods.forwardLoadedImage, (from, request) => {
      const { reference, digest, startedMs, isBuild = false, ...owner } = request;
      const key = [from, reference, digest, startedMs, owner.namespace].join();
      let loading = this.#incoming.get(key);
      if (loading === undefined) {
        loading = this.#load(from, reference, digest, { build: isBuild, ...owner });
        this.#incoming.set(key, loading);
        void loading
          .then(() => pause(clock, callTimeoutMs, this.#closing.signal))
          .then(() => this.#incoming.delete(key));
      }
      return Promise.race([loading, pause(clock, longPollMs).then(() => ({}))]);
    });
  }

  close(): void {
    this.#closing.abort();
  }

  /** Resolves once a member has loaded the image. Rejects with ProblemError. */
  async forward(image: ForeignImage, options: LoadOptions, signal: AbortSignal): Promise<Loaded> {
    const { fleet, peers, discovery } = this.#ports;
    const refuse = (next: string): never => {
      throw new ProblemError({ code: "image-failed", message: image.reason, next });
    };
    const architectures = new Set(image.offered.map((platform) => platform.split("/")[1]));
    const alive = discovery.isPartial
      ? (await discovery.list({ statuses: ["alive"] })).rows.map(({ id, name, meta }) => ({
          ...meta,
          id,
          name,
        }))
      : fleet().alive;
    const nodes = alive.filter(
      ({ id, architecture }) => id !== peers.self && architectures.has(architecture),
    );
    if (nodes.length === 0)
      refuse(
        `build the image for ${image.wanted}; no other running machine of the fleet has its architecture`,
      );
    const failures: string[] = [];
    for (const { id, name } of nodes.slice(0, attemptsMax)) {
      const { loaded, failure } = await this.#send(id, image, options, signal);
      if (loaded !== undefined) return loaded;
      failures.push(`${name}: ${failure}`);
    }
    throw new ProblemError({
      code: "image-failed",
      message: `cannot load ${image.reference} on a machine of its architecture: ${failures.join("; ")}`,
      next: "fix the cause and load the archive again, or load it on another machine of that architecture",
    });
  }

  async #send(
    node: NodeId,
    { reference, digest }: ForeignImage,
    { build: isBuild = false, namespace }: LoadOptions,
    signal: AbortSignal,
  ): Promise<Result> {
    const { peers, clock } = this.#ports;
    const startedMs = Math.floor(clock.wallMs());
    const request = { reference, digest, isBuild, startedMs, ...(namespace && { namespace }) };
    for (;;) {
      signal.throwIfAborted();
      const result = await peers
        .call(node, methods.forwardLoadedImage, request, callTimeoutMs)
        .catch((error: unknown): Result => ({ failure: errorMessage(error) }));
      if (result.loaded !== undefined || result.failure !== undefined) return result;
    }
  }

  async #load(sender: NodeId, reference: string, digest: string, options: LoadOptions): Promise<Result> {
    const { images, publish } = this.#ports;
    const [{ signal }, { namespace }] = [this.#closing, options];
    const refusal = this.#ports.refusal(reference);
    if (refusal !== undefined) return { failure: `its policy ${refusal}` };
    try {
      const from = {
        nodes: [sender],
        isTagged: true,
        namespaces: namespace === undefined ? [] : [namespace],
      };
      const image = await images.ensure(reference, { signal, digest, from });
      return { loaded: { image, distribution: await publish(image, options, signal) } };
    } catch (error) {
      return { failure: errorMessage(error) };
    }
  }
}
