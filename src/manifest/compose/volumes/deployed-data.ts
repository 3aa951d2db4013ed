/** Answers questions about the data that a project's services have in the fleet. */
import { labelOf } from "../../../model/deployment/dns-label.ts";
import type { ContainerTemplate, DeploymentSpec, Mount } from "../../../model/deployment/spec.ts";
import { allVolumeMountsOf, mainContainer } from "../../../model/deployment/template.ts";
import { shortList } from "../../../model/short-list.ts";
import { isSharedMount } from "../../../model/storage/held-mounts.ts";
import { isSharedVolume } from "../../../model/storage/volumes.ts";
import type { Project } from "../files/project.ts";
import type { Deployed, FleetData, Stored } from "./fleet-data.ts";
import type { PathMount } from "./project-paths.ts";

const machinesMax = 5;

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

  formatUnreachable(): string {
    return `a machine that does not respond may have that volume (${shortList(this.unreachable, machinesMax)}): start the machine, and apply again`;
  }

  /** Returns the files that the deployed service has embedded in place of the mount. */
  filesAt({ name, target }: PathMount): ContainerTemplate["files"] {
    const { files = [], mounts = [] } = this.#containerOf(name) ?? {};
    // An embedded folder is a tmpfs.
    const isFolder = mounts.some((mount) => mount.kind === "tmpfs" && mount.target === target);
    return files.filter(({ path }) => path === target || (isFolder && path.startsWith(`${target}/`)));
  }

  /** Returns the deployed mounts that `mount` would replace. `isSame` finds one with another target or service name. */
  replacedBy(mount: PathMount, isSame: (deployed: Mount) => boolean): readonly DeployedMount[] {
    const own = this.#containerOf(mount.name)?.mounts;
    const found = own?.find(({ target }) => target === mount.target) ?? own?.find(isSame);
    if (own !== undefined) return found === undefined ? [] : [{ deployment: mount.name, mount: found }];
    return this.#specs
      .filter((spec) => this.#isOwn(spec) && !this.#services.has(spec.name))
      .flatMap(({ name, template }) =>
        mainContainer(template).mounts.flatMap((old) =>
          isSame(old) ? { deployment: name, mount: old } : [],
        ),
      );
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
    return this.usersOf(volume).length > 0 || this.storedVolumes().some((one) => one.volume === volume);
  }

  /** Returns the shared volumes on the machines that respond, and the replicated volumes of the project's services. */
  storedVolumes(): Stored["volumes"] {
    return this.#fleet
      .stored(this.#namespace)
      .volumes.filter(
        (one) => isSharedVolume(one) || (one.copy !== undefined && this.#services.has(one.name ?? "")),
      );
  }

  get #specs(): readonly DeploymentSpec[] {
    return this.deployed.specs.filter(({ holder, template }) => (holder ?? template.oneOff) === undefined);
  }

  #containerOf(name: string): ContainerTemplate | undefined {
    const spec = this.#specs.find((one) => one.name === name);
    return spec && mainContainer(spec.template);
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
