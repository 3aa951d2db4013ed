/** The reason why members refuse this node. Without it, the user of a forgotten machine would get no explanation. */
import type { Logger } from "../../../ports/logger.ts";
import { TransportError } from "../../../ports/transport.ts";

export class Refusal {
  /** Undefined once any member accepts this node. */
  reason: string | undefined;
  #logged: string | undefined;

  /** Records the reason from a failed call, and logs each reason once. */
  note(error: unknown, logger: Logger): void {
    const reason =
      error instanceof TransportError && error.info.code === "identity" ? error.info.verdict : undefined;
    if (reason === undefined) return;
    if (reason !== this.#logged) logger.warn("a member of the fleet refuses this node", { reason });
    this.reason = this.#logged = reason;
  }
}
