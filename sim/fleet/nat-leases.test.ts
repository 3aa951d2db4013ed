/** Storms in which most machines are behind NAT, so that most faults of the others hit a relay. */
import { expect, test } from "bun:test";
import { seeds } from "../../test/rounds.ts";
import { exclusiveStorm } from "../workloads/exclusive.ts";
import { storeStorm } from "../workloads/stores.ts";

test.each(seeds(1, 14))(
  "seed %d: exclusive replicas and locks stay safe in storms with few relays",
  async (seed) => {
    const isOdd = seed % 2 === 1;
    expect((await exclusiveStorm(seed, { behindNat: isOdd ? [3, 4, 5] : [2, 3, 4, 5] })).problems).toEqual(
      [],
    );
    expect((await storeStorm(seed, 0.9, { behindNat: isOdd ? [3, 4, 5] : [2, 3] })).problems).toEqual([]);
  },
);
