/** Answers questions about the data that a project's services have in the fleet. */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import type { DeploymentSpec, Mount } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, mainContainer } from "../../../model/deployment/template.ts";
import { isSharedMount } from "../../../model/storage/held-mounts.ts";
import { isSharedVolume } from "../../../model/storage/volumes.ts";
import type { Project } from "../files/project.ts";
import type { Deployed, FleetData } from "./fleet-data.ts";
import type { PathMount } from "./project-paths.ts";

export interface DeployedMount {
  readonly deployment: string;
  readonly mount: Mount;
}

/** Only the volume of a project folder is `bare` in a Compose service. */
export function isFolderVolume(mount: Mount, volume: string): boolean {
  return mount.kind === "volume" && mount.bare === true && mount.volume === volume;
}

export class DeployedData {
  readonly #fleet: FleetData;
  readonly #namespace: string;
  readonly #services: ReadonlySet<string>;
  readonly #applications: readonly (string | undefined)[];

  constructor(fleet: FleetData, namespace: string, project: Project, manager: string | undefined) {
    this.#fleet = fleet;
    this.#namespace = namespace;
    this.#services = new Set([...project.known].map(labelOf));
    this.#applications = [labelOf(project.name), manager];
  }

  get deployed(): Deployed {
    return this.#fleet.deployed(this.#namespace);
  }

  /** The machines that may have further volumes. */
  get unreachable(): readonly string[] {
    return this.#fleet.stored(this.#namespace).unreachable;
  }

  /** Returns the service's deployment. For a new service, returns those that it may be a new name for. */
  predecessorsOf(name: string): readonly DeploymentSpec[] {
    const own = this.#specs.filter((spec) => this.#isOwn(spec));
    const namesakes = own.filter((spec) => spec.name === name);
    return namesakes.length > 0 ? namesakes : own.filter((spec) => !this.#services.has(spec.name));
  }

  /** Returns the deployed mounts that `mount` would replace. `isSame` finds one whose target has changed. */
  replacedBy(mount: PathMount, isSame: (deployed: Mount) => boolean): readonly DeployedMount[] {
    return this.predecessorsOf(mount.name).flatMap(({ name, template }) => {
      const { mounts } = mainContainer(template);
      const found = mounts.find(({ target }) => target === mount.target) ?? mounts.find(isSame);
      return found === undefined ? [] : { deployment: name, mount: found };
    });
  }

  /** Returns whether a deployment of the project has such a mount. */
  mounts(matches: (mount: Mount) => boolean): boolean {
    return this.#specs.some((spec) => this.#isOwn(spec) && mainContainer(spec.template).mounts.some(matches));
  }

  /** Returns the deployments that mount the volume, except one-off runs. */
  usersOf(volume: string): readonly DeploymentSpec[] {
    return this.#specs.filter((spec) =>
      allVolumeMountsOf(spec.template).some(
        (mount) => mount.volume === volume && (isSharedMount(mount) || this.#isOwnCopy(spec)),
      ),
    );
  }

  /** Returns a deployment of another application that mounts the volume. */
  foreignUserOf(volume: string): DeploymentSpec | undefined {
    return this.usersOf(volume).find((spec) => spec.application !== undefined && !this.#isOwn(spec));
  }

  exists(volume: string): boolean {
    return this.usersOf(volume).length > 0 || this.storedVolumes().includes(volume);
  }

  /** Returns the shared volumes on the machines that respond, and the volumes of the project's services. */
  storedVolumes(): readonly string[] {
    return this.#fleet
      .stored(this.#namespace)
      .volumes.filter((one) => isSharedVolume(one) || this.#services.has(one.name ?? ""))
      .map(({ volume }) => volume);
  }

  get #specs(): readonly DeploymentSpec[] {
    return this.deployed.specs.filter(({ holder, template }) => (holder ?? template.oneOff) === undefined);
  }

  /** A service with `x-muster-copies` has its volumes to itself. */
  #isOwnCopy(spec: DeploymentSpec): boolean {
    return spec.template.copies !== undefined && this.#isOwn(spec);
  }

  #isOwn({ name, application }: DeploymentSpec): boolean {
    return (
      this.#services.has(name) || (application !== undefined && this.#applications.includes(application))
    );
  }
}
