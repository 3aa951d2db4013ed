/**
 * Whether this node takes replicas and keeps those that it has, as its users want it. Kept on disk: a machine that is taken out for repair
 * starts more than once before it is whole.
 */
import * as v from "valibot";
import type { Availability } from "../../model/member.ts";
import { availabilitySchema } from "../../wire/membership.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";

const recordSchema = v.object({ availability: availabilitySchema });

export interface OwnAvailabilityPorts extends RememberedPorts {
  /** It is another one. */
  readonly changed: () => void;
}

export class OwnAvailability {
  readonly #ports: OwnAvailabilityPorts;
  readonly #record: Remembered<v.InferOutput<typeof recordSchema>>;
  #current: Availability = "open";

  constructor(ports: OwnAvailabilityPorts) {
    this.#ports = ports;
    this.#record = new Remembered(ports, {
      key: "availability",
      schema: recordSchema,
      subject: "whether it takes replicas",
    });
  }

  get current(): Availability {
    return this.#current;
  }

  async start(): Promise<void> {
    const stored = await this.#record.read();
    if (stored !== undefined) this.#become(stored.availability);
  }

  /** Resolves once the next agent of this node would know it. */
  async set(availability: Availability): Promise<void> {
    await this.#record.save({ availability });
    this.#become(availability);
  }

  #become(availability: Availability): void {
    if (availability === this.#current) return;
    this.#current = availability;
    this.#ports.logger.info("takes replicas, or does not", { availability });
    this.#ports.changed();
  }
}
