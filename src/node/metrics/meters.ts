/** Instrumented wrappers around an agent's ports, and the agent's other counters. */
import type { MetricFamily } from "../../model/usage/metric.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ImageExchange, ImageStore } from "../../ports/image-store.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { DiscardedCount } from "./discarded-count.ts";
import { MeteredImages } from "./metered-images.ts";
import { MeteredStore } from "./metered-store.ts";
import { ProgramGauges } from "./program-gauges.ts";
import { RestartCount } from "./restart-count.ts";

export interface MetersPorts {
  readonly store: Store;
  readonly images: ImageStore & ImageExchange;
  readonly logger: Logger;
  readonly clock: Pick<Clock, "now">;
}

export class Meters {
  /** The instrumented ports, which the agent uses instead of the originals. */
  readonly ports: { readonly store: MeteredStore; readonly images: MeteredImages; readonly logger: Logger };
  readonly restarts = new RestartCount();
  readonly programs: ProgramGauges;
  readonly discarded: DiscardedCount;

  constructor(ports: MetersPorts) {
    this.discarded = new DiscardedCount();
    const logger = this.discarded.observe(ports.logger);
    this.ports = { store: new MeteredStore(ports), images: new MeteredImages(ports.images), logger };
    this.programs = new ProgramGauges(ports.clock);
  }

  families(): readonly MetricFamily[] {
    return [this.restarts, this.discarded, this.ports.store, this.ports.images, this.programs].flatMap(
      (one) => one.families(),
    );
  }
}
