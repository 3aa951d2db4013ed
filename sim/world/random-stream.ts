import { createHash } from "node:crypto";
import { createRng, type Rng } from "../../src/core/rng.ts";

/** Returns the random stream of one named choice. Draws from one stream do not change any other. */
export function randomStream(seed: number, name: string): Rng {
  return createRng(createHash("sha256").update(`${seed} ${name}`).digest().readUInt32BE());
}

/** Returns a random item, or undefined if there is none. */
export function pick<T>(rng: Rng, items: readonly T[]): T | undefined {
  return items[rng.int(Math.max(1, items.length))];
}
