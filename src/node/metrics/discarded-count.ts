import { single, type MetricFamily } from "../../model/usage/metric.ts";
import type { LogCode, Logger } from "../../ports/logger.ts";

const codes: ReadonlySet<LogCode | undefined> = new Set([
  "discarded-by-conflict",
  "discarded-by-deletion",
  "discarded-creation",
]);

/** Counts the log lines about discarded changes. */
export class DiscardedCount {
  #total = 0;

  /** Returns a logger that counts these warnings, and passes all lines on. */
  observe(logger: Logger): Logger {
    return {
      error: (...line) => logger.error(...line),
      warn: (...line) => {
        if (codes.has(line[1]?.logCode)) this.#total += 1;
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
