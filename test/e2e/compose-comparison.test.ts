/**
 * Runs each sequence of compose/sequences.ts with the real Docker Compose and with Muster. Only the long run has
 * these tests. One sequence: `LONG=1 bun test ./test/e2e/compose-comparison.test.ts -t "PART OF ITS NAME"`.
 */
import { afterAll, beforeAll, describe, test } from "bun:test";
import { Semaphore } from "../../src/linux/semaphore.ts";
import { canRun } from "../integration/machine-needs.ts";
import { daemonPrograms } from "../integration/test-daemon.ts";
import { isLong } from "../rounds.ts";
import { images } from "./compose/image.ts";
import { compare } from "./compose/runner.ts";
import { sequences } from "./compose/sequences.ts";
import { musterOn, startCompose, type Tool } from "./compose/tools.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";

const programs = [...daemonPrograms, "docker-compose", "iptables", "curl"];

describe.if(isLong && canRun("the comparison with Docker Compose", programs))("like Docker Compose", () => {
  const slots = new Semaphore(6);
  let fleet: Fleet;
  let compose: Tool;

  beforeAll(async () => {
    fleet = await Fleet.up("compose", 2, { empty: ["n2"] });
    await pushExampleImages(fleet, images);
    compose = await startCompose(fleet, "n2");
  });
  afterAll(async () => fleet?.down());

  for (const [index, sequence] of sequences.entries())
    test.concurrent(sequence.name, () =>
      slots.run(() => compare(fleet, { compose, muster: musterOn(fleet, "n1") }, sequence, index)),
    );
});
