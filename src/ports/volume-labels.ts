/**
 * The port for the labels of volume directories. A label belongs to the directory itself, so it follows renames,
 * exchanges and copies, and is deleted with the directory. Containers can neither read nor change it.
 *
 * Methods reject with VolumeError.
 */
import type { DeploymentId } from "../model/ids.ts";
import type { DataIdentity } from "../model/storage/data-identity.ts";

/** Only a process with CAP_SYS_ADMIN on the host can list, read or change a `trusted` attribute. */
export const labelAttribute = "trusted.muster.identity";

export interface VolumeLabel {
  readonly identity: DataIdentity;
  /** The `DEPLOYMENT/VOLUME` keys under which the label is valid, because an old clone can have its source's label. */
  readonly keys: readonly string[];
}

/** The parent of the directories: an owner's plain volumes, a draft of the SnapshotStore, or a mounted image. */
export type LabelSite =
  | { readonly deployment: DeploymentId }
  | { readonly draft: string }
  | { readonly image: string; readonly signal: AbortSignal };

export interface LabelledDirectory {
  readonly label?: VolumeLabel;
  readonly hasFiles: boolean;
}

export interface VolumeLabels {
  /** Omits the volumes that are not directories, such as the symlinks that `VolumeStore.share` leaves. */
  read(site: LabelSite, volumes: readonly string[]): Promise<ReadonlyMap<string, LabelledDirectory>>;
  /** Replaces the labels of existing directories durably. Returns false if the file system cannot store labels. */
  write(site: LabelSite, labels: ReadonlyMap<string, VolumeLabel>): Promise<boolean>;
}
