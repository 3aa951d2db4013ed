/** The source of randomness for drivers. Cores receive an RNG that is seeded from this source. */
export interface Entropy {
  /** Returns random bytes: cryptographically strong in production, and deterministic in the simulator. */
  bytes(length: number): Uint8Array;
}
