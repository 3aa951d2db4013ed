/** The images that this node keeps as a secondary, so that a failover needs no registry. */
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { imagesOf } from "../../../model/deployment/template.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { pinnedReference, type Pin } from "../../../model/images/pin.ts";
import type { Clock } from "../../../ports/clock.ts";

/** The leader repeats its request every minute, and when this agent restarts. */
const keepMs = 60 * 60_000;

export class StandbyImages {
  readonly #clock: Clock;
  readonly #kept = new Map<
    DeploymentId,
    { readonly references: readonly string[]; readonly until: number }
  >();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  keep(deployment: DeploymentId, template: ReplicaTemplate, pins: readonly Pin[] = []): void {
    const references = [...imagesOf(template), ...pins.map(pinnedReference)];
    this.#dropExpired();
    this.#kept.set(deployment, { references, until: this.#clock.now() + keepMs });
  }

  references(): readonly string[] {
    this.#dropExpired();
    return [...this.#kept.values()].flatMap(({ references }) => references);
  }

  #dropExpired(): void {
    for (const [deployment, { until }] of this.#kept)
      if (until <= this.#clock.now()) this.#kept.delete(deployment);
  }
}
