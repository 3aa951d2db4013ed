/** The reason why members refuse this node. Without it, the user of a forgotten machine would get no explanation. */
import type { Logger } from "../../../ports/logger.ts";
import { TransportError } from "../../../ports/transport.ts";

export class Refusal {
  #reason: string | undefined;
  #logged: string | undefined;
  readonly #decided = Promise.withResolvers<void>();

  /** Undefined once any member accepts this node. */
  get reason(): string | undefined {
    return this.#reason;
  }

  /** Resolves when a member first accepts or refuses this node. */
  get decided(): Promise<void> {
    return this.#decided.promise;
  }

  /** Records the result of a state exchange. An undefined `reason` means that it succeeded. */
  set(reason: string | undefined): void {
    this.#reason = reason;
    this.#decided.resolve();
  }

  /** Records the reason from a failed call, and logs each reason once. */
  note(error: unknown, logger: Logger): void {
    const reason =
      error instanceof TransportError && error.info.code === "identity" ? error.info.verdict : undefined;
    if (reason === undefined) return;
    if (reason !== this.#logged) logger.warn("a member of the fleet refuses this node", { reason });
    this.#logged = reason;
    this.set(reason);
  }
}
