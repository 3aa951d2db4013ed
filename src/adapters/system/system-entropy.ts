import type { Entropy } from "../../ports/entropy.ts";

/** The system's cryptographically secure random number generator. */
export class SystemEntropy implements Entropy {
  bytes(length: number): Uint8Array {
    return crypto.getRandomValues(new Uint8Array(length));
  }
}
