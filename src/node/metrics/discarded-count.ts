import { single, type MetricFamily } from "../../model/usage/metric.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LogCode, Logger } from "../../ports/logger.ts";

const codes: ReadonlySet<LogCode | undefined> = new Set([
  "discarded-by-conflict",
  "discarded-by-deletion",
  "discarded-creation",
]);

const warningMs = 24 * 3_600_000;

/**
 * Counts the warnings about discarded changes. A document or a deleted deployment has no events, so only the
 * agent's log reports its conflicts.
 */
export class DiscardedCount {
  readonly #clock: Pick<Clock, "now">;
  #total = 0;
  #warnedAt = -Infinity;

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  /** Whether the machine has the warning `discarded-change`. */
  get hasWarning(): boolean {
    return this.#clock.now() - this.#warnedAt < warningMs;
  }

  /** Returns a logger that counts these warnings, and passes all lines on. */
  observe(logger: Logger): Logger {
    return {
      error: (...line) => logger.error(...line),
      warn: (...line) => {
        if (codes.has(line[1]?.logCode)) this.#total += 1;
        if (line[1]?.warning === "discarded-change") this.#warnedAt = this.#clock.now();
        logger.warn(...line);
      },
      info: (...line) => logger.info(...line),
      debug: (...line) => logger.debug(...line),
      child: (fields) => this.observe(logger.child(fields)),
    };
  }

  families(): readonly MetricFamily[] {
    const help = "Conflicts that the agent has logged since it started. Each discarded an accepted change.";
    return [single("counter", "muster_discarded_changes_total", help, this.#total)];
  }
}
