/** The state of the fleet that the Compose reader needs to choose between a bind mount and a volume. */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { VolumeView } from "../../../model/views.ts";

export interface Deployed {
  /** The namespace's active deployments. */
  readonly specs: readonly DeploymentSpec[];
  /** The names of the deployments whose leaders do not respond. */
  readonly unknown: readonly string[];
  /** True if the caller's role forbids bind mounts. */
  readonly isEditor: boolean;
}

export interface Stored {
  /** The namespace's volumes on the machines that responded. */
  readonly volumes: readonly Pick<VolumeView, "name" | "volume" | "copy" | "usedAtMs">[];
  /** The machines that did not respond. */
  readonly unreachable: readonly string[];
}

/** Each method costs a request, so the reader calls it only where the result depends on it. */
export interface FleetData {
  deployed(namespace: string): Deployed;
  stored(namespace: string): Stored;
}

export const emptyFleet: FleetData = {
  deployed: () => ({ specs: [], unknown: [], isEditor: false }),
  stored: () => ({ volumes: [], unreachable: [] }),
};

/** A project folder that is a volume, or that would be one after its import. */
export interface ProjectFolder {
  /** The absolute path on this computer. */
  readonly path: string;
  readonly volume: string;
  /** True if no service writes to the folder. */
  readonly isReadOnly: boolean;
}

/** The replacement for a bind mount of a relative path. A `sealed` file is embedded as a secret file. */
export type Replacement = { readonly volume: string; readonly subpath: string } | "sealed";

export interface FolderOptions {
  /** By default, the fleet is empty. */
  readonly fleetData?: FleetData | undefined;
  /** Reads the files as if every project folder and external volume existed as a volume. Ignores `fleetData`. */
  readonly foldersAsVolumes?: boolean | undefined;
  /** Lets a deployed mount switch to other data. */
  readonly switchesData?: boolean | undefined;
  /** Under GitOps, the name of the add-on, which is the `application` of the deployed services. */
  readonly manager?: string | undefined;
}
