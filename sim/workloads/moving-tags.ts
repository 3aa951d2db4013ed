/**
 * A workload that pushes new builds to the image tags in use, and prunes and pulls images on nodes. The
 * workload has a separate RNG, so that the storm's other random choices do not change.
 */
import { createRng, type Rng } from "../../src/core/rng.ts";
import type { Pin } from "../../src/model/images/pin.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import type { World } from "../world/world.ts";

const tags = ["web", "job"] as const;

/** Pushes a build with the same entrypoint and a new digest. */
export function pushBuild(world: Pick<World, "registry">, tag: string, build: number): void {
  const config = { entrypoint: [`/${tag}`], command: [], workingDirectory: "/", user: "" };
  world.registry.publish(tag, { ...config, env: [`BUILD=${build}`] });
}

export class MovingTags {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #isMoving: boolean;
  #builds = 0;

  /** The seed decides whether this workload is active. Half of the seeds activate it. */
  constructor(world: World, seed: number) {
    this.#world = world;
    this.#rng = createRng(seed ^ 0x7a65);
    this.#isMoving = this.#rng.int(2) === 0;
  }

  act(): void {
    if (!this.#isMoving) return;
    const world = this.#world;
    const tag = this.#rng.int(4) === 0 ? tags[1] : tags[0];
    const images = world.live[this.#rng.int(Math.max(1, world.live.length))]?.agent?.images;
    const roll = this.#rng.int(10);
    if (roll < 2) {
      pushBuild(world, tag, ++this.#builds);
      world.trace(`build ${this.#builds} of ${tag}`);
    } else if (roll === 2 && images !== undefined) {
      world.trace("prune images");
      this.#recordFailure(images.prune({ all: true }));
    } else if (roll === 3 && images !== undefined) {
      world.trace(`pull ${tag}`);
      this.#recordFailure(Array.fromAsync(images.pull(tag, { pull: "always" })));
    }
  }

  /** Returns the pins for a user's request: sometimes the tags' current digests, otherwise none. */
  pins(): { readonly pins?: readonly Pin[] } {
    if (!this.#isMoving || this.#rng.int(3) > 0) return {};
    const { registry } = this.#world;
    return {
      pins: tags.map((image) => ({ image, digest: registry.digestOf(image) ?? "", origin: "registry" })),
    };
  }

  #recordFailure(work: Promise<unknown> | undefined): void {
    work?.catch((error: unknown) => {
      if (!(error instanceof ProblemError)) this.#world.failures.push(`images: ${String(error)}`);
    });
  }
}
