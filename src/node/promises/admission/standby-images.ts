/** The images that this node protects from removal for a failover. */
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { imagesOf } from "../../../model/deployment/template.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { standbyKeptMs } from "../../../model/images/image-copies.ts";
import { referenceWith, type Pin } from "../../../model/images/pin.ts";
import type { Clock } from "../../../ports/clock.ts";

/** A volume's secondary requires the images, because no other node could take over. A full disk removes optional ones. */
type Need = "required" | "optional";

export class StandbyImages {
  readonly #clock: Clock;
  readonly #kept = new Map<
    DeploymentId,
    { readonly references: readonly string[]; readonly need: Need; readonly until: number }
  >();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  keep(
    deployment: DeploymentId,
    template: ReplicaTemplate,
    pins: readonly Pin[] = [],
    need: Need = "required",
  ): void {
    const images = imagesOf(template);
    const references = [
      ...(need === "required" ? images : []),
      ...images.map((one) => referenceWith(pins, one)),
    ];
    this.#dropExpired();
    this.#kept.set(deployment, { references, need, until: this.#clock.now() + standbyKeptMs });
  }

  release(deployment: DeploymentId): void {
    this.#kept.delete(deployment);
  }

  has(deployment: DeploymentId): boolean {
    return (this.#kept.get(deployment)?.until ?? 0) > this.#clock.now();
  }

  references(need: Need = "required"): readonly string[] {
    this.#dropExpired();
    return [...this.#kept.values()].flatMap((one) => (one.need === need ? one.references : []));
  }

  #dropExpired(): void {
    for (const [deployment, { until }] of this.#kept)
      if (until <= this.#clock.now()) this.#kept.delete(deployment);
  }
}
