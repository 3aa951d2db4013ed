/** The machines that could start a deployment without a registry. */
import { deploymentName } from "../deployment/spec.ts";
import { imagesOf, usesData } from "../deployment/template.ts";
import { isScheduledJob } from "../deployment/workload.ts";
import { imageCopyStates } from "../images/image-copies.ts";
import { ownImage } from "../images/own-image.ts";
import { pinFor, tagsToResolve } from "../images/pin.ts";
import { isAllowed, isCandidate } from "./admission.ts";
import { isOutsideView, isPlanned, needsOfSpec, type FleetLoad, type Machine } from "./fleet-load.ts";
import { distinct } from "./machines.ts";
import type { FleetFacts, Risk, Subject } from "./risk.ts";

/**
 * `planned`: the apply will make a copy, on a machine that keeps copies.
 * `resolved`: each run of a scheduled job resolves a tag at its registry.
 */
type CopyState = (typeof imageCopyStates)[number] | "planned" | "resolved";

export class StandbyImages {
  readonly #load: FleetLoad;
  /** The names of the nodes that have an image, by `keysOf`. */
  readonly #holders = new Map<string, Set<string>>();
  readonly #known = new Map<
    Subject,
    { readonly holders: readonly Machine[]; readonly reached: Map<string, readonly Machine[]> }
  >();

  constructor({ subjects }: FleetFacts, load: FleetLoad) {
    this.#load = load;
    for (const { view } of subjects) {
      if (view === undefined) continue;
      const current = view.replicas.filter((one) => one.ready && one.templateHash === view.templateHash);
      const names = [...current.map(({ nodeName }) => nodeName), ...(view.imageCopies?.nodes ?? [])];
      for (const key of keysOf({ spec: view.spec, view })) {
        const holders = this.#holders.get(key) ?? new Set();
        for (const name of names) holders.add(name);
        this.#holders.set(key, holders);
      }
    }
  }

  /**
   * Returns the machines that have the images or can copy them from a machine other than the `lost` ones. Returns
   * undefined if the images restrict nothing.
   */
  machinesOf(subject: Subject, lost: readonly Machine[]): readonly Machine[] | undefined {
    const known = this.#known.get(subject);
    const holders = known?.holders ?? this.#holdersOf(subject);
    if (holders === undefined) return undefined;
    const reached = known?.reached ?? new Map<string, readonly Machine[]>();
    this.#known.set(subject, { holders, reached });
    // A planned copy needs a machine that keeps copies and admits the replica.
    if (this.#stateOf(subject) === "planned") return holders;
    const { pins = [], imageCopies } = subject.view ?? {};
    // An image from `load --local` stays on its machine.
    if (imageCopies?.state !== "ready" && pins.some(({ origin }) => origin !== "registry")) return holders;
    const sources = holders.filter((machine) => machine.sharesImages && !lost.includes(machine));
    const architectures = distinct(sources.map(({ node }) => node.architecture));
    const canCopy = ({ sharesImages, node }: Machine): boolean =>
      sharesImages && architectures.includes(node.architecture);
    const key = architectures.join();
    if (!reached.has(key))
      reached.set(key, [...new Set([...holders, ...this.#load.machines.values().filter(canCopy)])]);
    return reached.get(key);
  }

  #holdersOf(subject: Subject): readonly Machine[] | undefined {
    const { machines } = this.#load;
    const state = this.#stateOf(subject);
    const [first, ...others] = keysOf(subject).map((key) => this.#holders.get(key) ?? new Set<string>());
    if (state === undefined || first === undefined) return undefined;
    if (state === "resolved") return [];
    if (isOutsideView(this.#load, subject.view?.imageCopies?.nodes ?? [])) return undefined;
    if (state !== "planned")
      return [...first].flatMap((name) =>
        others.every((names) => names.has(name)) ? (machines.get(name) ?? []) : [],
      );
    const needs = needsOfSpec(subject.spec);
    const keepers = [...machines.values()].filter(({ keepsStandbyImages }) => keepsStandbyImages);
    if (keepers.length === machines.size) return undefined;
    return keepers.filter((machine) => isCandidate(machine, needs) && isAllowed(machine, needs));
  }

  /** Returns the risk of a deployment that could start again, but only with a registry. */
  reasonOf(subject: Subject): Omit<Risk, "nodes" | "edits"> {
    const state = this.#stateOf(subject) ?? "ready";
    const why = subject.view?.imageCopies?.detail;
    const detail = {
      ready: "the replicas may start on a machine that cannot copy the images from another one",
      copying: "the images are still being copied to another machine",
      missing: `no other machine has the images${why === undefined ? "" : ` (${why})`}`,
      off: "the other machines have --standby-images off",
      planned: "the other machines have --standby-images off",
      resolved: "each run has pull: always",
    }[state];
    const pending = state === "copying" && { isPending: true as const };
    return { cause: "image", objects: [], detail, isUncertain: true, ...pending };
  }

  /** Returns undefined if the deployment needs no standby copy. */
  #stateOf(subject: Subject): CopyState | undefined {
    const { spec, view } = subject;
    const copies = view?.imageCopies;
    const state = copies && (imageCopyStates.find((one) => one === copies.state) ?? "missing");
    if (isScheduledJob(spec) && tagsToResolve(spec.template, true).length > 0) return "resolved";
    // A secondary keeps the images whatever its settings.
    if (usesData(spec.template)) return isPlanned(subject) ? undefined : state;
    if (!isPlanned(subject)) return state;
    const isSame =
      view !== undefined && imagesOf(view.spec.template).join() === imagesOf(spec.template).join();
    if (isSame && state !== "copying" && !this.#load.rescheduled.has(deploymentName(spec))) return state;
    // A second replica brings the images to its own machine.
    return spec.replicas > 1 ? undefined : "planned";
  }
}

/**
 * Returns a key for each image that a node would have to pull. Deployments of one namespace can use the same registry
 * logins, so they share an image with the same digest.
 */
function keysOf({ spec, view }: Subject): readonly string[] {
  return imagesOf(spec.template)
    .filter((image) => image !== ownImage)
    .map((image) => [spec.namespace, image, pinFor(view?.pins, image)?.digest ?? spec.name].join(" "));
}
