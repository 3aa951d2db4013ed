/**
 * This node's availability (open, cordoned or draining), as set by users. It is stored on disk, because a
 * machine under maintenance may restart several times.
 */
import * as v from "valibot";
import type { Availability } from "../../../model/fleet/member.ts";
import { availabilitySchema } from "../../../wire/membership/messages.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

const recordSchema = v.object({ availability: availabilitySchema });

export interface OwnAvailabilityPorts extends PersistedRecordPorts {
  /** Called when the availability changes. */
  readonly changed: () => void;
}

export class OwnAvailability {
  readonly #ports: OwnAvailabilityPorts;
  readonly #record: PersistedRecord<v.InferOutput<typeof recordSchema>>;
  #current: Availability = "open";

  constructor(ports: OwnAvailabilityPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "availability",
      schema: recordSchema,
      subject: "node availability",
    });
  }

  get current(): Availability {
    return this.#current;
  }

  async start(): Promise<void> {
    const stored = await this.#record.read();
    if (stored !== undefined) this.#become(stored.availability);
  }

  /** Resolves once the value is on disk. */
  async set(availability: Availability): Promise<void> {
    await this.#record.save({ availability });
    this.#become(availability);
  }

  #become(availability: Availability): void {
    if (availability === this.#current) return;
    this.#current = availability;
    this.#ports.logger.info("node availability changed", { availability });
    this.#ports.changed();
  }
}
