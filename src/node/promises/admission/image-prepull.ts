/** Pre-pulls a replica's images before the replica is awarded to this node. */
import { asCause } from "../../../model/causes/cause.ts";
import type { PreparationResponse } from "../../../core/cohort/messages.ts";
import { errorMessage } from "../../../model/error-message.ts";
import type { NodeId } from "../../../model/ids.ts";
import { pinFor, type Pin } from "../../../model/images/pin.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { needsImages } from "../../../model/deployment/template.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import { ImageError, type ImageErrorInfo } from "../../../ports/image-store.ts";
import { ensurePinned, hasPinned, sourcesFor, type ImageSourcePorts } from "../spec/pinned-images.ts";
import { loginsOf } from "../../../model/storage/config-set.ts";

export interface PreparationsPorts extends ImageSourcePorts {
  readonly clock: Clock;
}

/** Image error codes that the spec causes, and that would therefore occur on every node. */
const specErrorCodes: ReadonlySet<ImageErrorInfo["code"]> = new Set([
  "not-found",
  "unauthorized",
  "bad-reference",
  "bad-manifest",
  "digest-mismatch",
]);
/** Time to wait for a pull before responding with `pulling`, so that a quick pull needs no second request. */
const pullWaitMs = 400;

interface Pull {
  error?: unknown;
  isOver: boolean;
}

export class Preparations {
  readonly #ports: PreparationsPorts;
  readonly #self: NodeId;
  /** Running pulls, and finished pulls whose result has not been collected yet. */
  readonly #pulls = new Map<string, Pull>();

  constructor(ports: PreparationsPorts, self: NodeId) {
    this.#ports = ports;
    this.#self = self;
  }

  async images(
    namespace: string,
    template: ReplicaTemplate,
    pins: readonly Pin[] = [],
  ): Promise<PreparationResponse> {
    if (!needsImages(template)) return { kind: "ready" };
    const { clock } = this.#ports;
    const sources = sourcesFor(this.#ports, { namespace, template });
    const access = JSON.stringify([namespace, loginsOf(template)]);
    const needed = new Map<string, Promise<unknown>>();
    // A concurrent request may remove a failed pull from `#pulls`, so each request keeps its own references.
    const pulls = new Map<string, Pull>();
    for (const container of [...template.initContainers, ...template.containers]) {
      const pin = pinFor(pins, container.image);
      const key = `${container.pull} ${container.image} ${pin?.digest ?? ""} ${access}`;
      if (!this.#pulls.has(key) && (await hasPinned(sources, container, pin))) continue;
      const state = this.#pulls.get(key) ?? { isOver: false };
      pulls.set(key, state);
      if (this.#pulls.has(key)) continue;
      this.#pulls.set(key, state);
      const pulling = ensurePinned(sources, container, pin, new AbortController().signal).then(
        () => void (state.isOver = true),
        (error: unknown) => void Object.assign(state, { isOver: true, error }),
      );
      needed.set(key, pulling);
    }
    if (needed.size > 0) await Promise.race([Promise.all(needed.values()), pause(clock, pullWaitMs)]);
    return this.#outcome(pulls);
  }

  #outcome(pulls: ReadonlyMap<string, Pull>): PreparationResponse {
    const states = [...pulls.values()];
    if (states.some(({ isOver }) => !isOver)) return { kind: "pulling" };
    for (const [key, state] of pulls) if (this.#pulls.get(key) === state) this.#pulls.delete(key);
    const error = states.find((state) => state.error !== undefined)?.error;
    if (error === undefined) return { kind: "ready" };
    const detail = asCause(errorMessage(error));
    if (error instanceof ImageError && specErrorCodes.has(error.info.code)) {
      const { info } = error;
      const isMissing = info.code === "not-found" || info.code === "unauthorized";
      return { kind: "fault", detail, ...(isMissing ? { image: info.reference } : {}) };
    }
    return { kind: "refusal", refusal: { node: this.#self, reason: "policy", detail } };
  }
}
