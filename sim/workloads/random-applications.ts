/** Random machine settings and manifests that make a failover hard: tight capacity, placement rules and volumes. */
import { shuffled, type Rng } from "../../src/core/rng.ts";
import type { SimulatedNode, World } from "../world/world.ts";

const images = ["a", "b", "c", "d", "e", "f"].map((name) => `example.com/${name}`);

const oneOf = <T>(rng: Rng, first: T, ...others: readonly T[]): T =>
  shuffled([first, ...others], rng)[0] ?? first;
const sometimes = <T>(rng: Rng, chance: number, item: T): readonly T[] => (rng.next() < chance ? [item] : []);

export function publishImages({ registry }: World): void {
  for (const image of images)
    registry.publish(image, {
      entrypoint: ["/web", image],
      command: [],
      env: [],
      workingDirectory: "/",
      user: "",
    });
}

/** Chooses the settings of the node's next agent. Returns the commands that label and taint the node. */
export function configureRandomly(rng: Rng, node: SimulatedNode): readonly string[] {
  node.neverRecovers = rng.next() < 0.3;
  node.failureTimeoutFactor = oneOf(rng, 1, 1, 1, 2);
  if (rng.next() < 0.1) node.standbyImages = "off";
  node.policy = {
    refuseImages: sometimes(rng, 0.25, oneOf(rng, "*/a", "*/b")),
    refuseNamespaces: sometimes(rng, 0.15, oneOf(rng, "shop", "blog")),
    refuseAccess: sometimes(rng, 0.3, "privileged" as const),
  };
  return [
    ...sometimes(rng, 0.6, `node label ${node.name} disk=ssd`),
    ...sometimes(rng, 0.1, `node taint ${node.name} gpu`),
  ];
}

/** Writes the manifests of one namespace after another. A rule may name any earlier deployment. */
export class RandomApplications {
  readonly #rng: Rng;
  readonly #hasPriorities: boolean;
  readonly #names: string[] = [];

  constructor(rng: Rng) {
    this.#rng = rng;
    this.#hasPriorities = rng.next() < 0.35;
  }

  /** The name of each job starts with `job`. */
  file(namespace: string, count: number): string {
    const documents = Array.from({ length: count }, (_, index) => this.#manifest(namespace, index));
    const isShared = documents.some((text) => text.includes("uploads"));
    return [...documents, ...(isShared ? ["volume: uploads\ncopies: 2"] : [])].join("\n---\n");
  }

  /** A machine has 4 cores and 1 GiB. */
  #manifest(namespace: string, index: number): string {
    const rng = this.#rng;
    const isJob = rng.next() < 0.08;
    const name = `${isJob ? "job" : "web"}${index}`;
    const [other] = shuffled(this.#names, rng);
    if (!isJob) this.#names.push(`${namespace}/${name}`);
    const on = [
      ...sometimes(rng, 0.2, "disk=ssd"),
      ...sometimes(rng, other === undefined ? 0 : 0.3, `runs${oneOf(rng, "!=", "!=", "!=", "=")}${other}`),
    ];
    const place = [
      ...(on.length === 0 ? [] : [`on: ${JSON.stringify(on)}`]),
      ...sometimes(rng, 0.4, "tolerate: [gpu]"),
      ...sometimes(rng, this.#hasPriorities ? 0.6 : 0, `priority: ${oneOf(rng, "low", "high", "critical")}`),
    ];
    const resources = [
      ...sometimes(rng, 0.8, `memory: ${oneOf(rng, 100, 210, 210, 300, 450)}Mi`),
      ...sometimes(rng, 0.3, `cpu: ${oneOf(rng, 0.5, 1, 2.5)}`),
    ];
    const feature = oneOf(
      rng,
      "replicas: 2",
      "guarantee: exclusive",
      "privileged: true",
      "mounts: [data:/data]",
      "mounts: [data:/data]\ncopies: 2",
      "mounts: [{ volume: uploads, target: /uploads, shared: true }]",
    );
    return [
      `name: ${name}`,
      ...(isJob
        ? ["image: job", 'job: { schedule: "* * * * *" }']
        : [`image: ${shuffled(images, rng)[0]}`, ...sometimes(rng, 0.5, feature)]),
      ...(place.length === 0 ? [] : [`place: { ${place.join(", ")} }`]),
      ...(resources.length === 0 ? [] : [`resources: { ${resources.join(", ")} }`]),
    ].join("\n");
  }
}
