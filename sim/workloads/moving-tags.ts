/** A workload that pushes new builds to the image tags in use, and prunes and pulls images on nodes. */
import type { Rng } from "../../src/core/rng.ts";
import type { Pin } from "../../src/model/images/pin.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { randomStream } from "../world/random-stream.ts";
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
  #builds = 0;

  constructor(world: World) {
    this.#world = world;
    this.#rng = randomStream(world.options.seed, "moved image tag");
  }

  act(): void {
    const world = this.#world;
    const tag = this.#rng.int(4) === 0 ? tags[1] : tags[0];
    const images = world.live[this.#rng.int(Math.max(1, world.live.length))]?.agent?.images;
    const roll = this.#rng.int(10);
    if (roll < 2) {
      pushBuild(world, tag, ++this.#builds);
      world.occurred.add("moved image tag");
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
    if (this.#rng.int(3) > 0) return {};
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
