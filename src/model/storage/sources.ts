/** The parts of a spec that describe where its configs and volumes come from. */

/** Takes an environment variable's value from a config. */
export interface FromConfig {
  readonly from: string;
}

export interface EmbeddedConfig {
  readonly name: string;
  readonly version: number;
  /**
   * The wall-clock time at which the version was set, always greater than the previous version's. Versions
   * are ordered by `setMs`, because version numbers restart after a config is removed.
   */
  readonly setMs: number;
  /** Sealed if this is a secret. */
  readonly content: string;
  /** The content is binary: base64, unless it is sealed. */
  readonly binary?: true;
  readonly secret?: true;
  /** A newer version of the config that the deployment rolled back from and will not adopt again. */
  readonly declined?: DeclinedVersion;
}

export interface DeclinedVersion {
  readonly version: number;
  readonly setMs: number;
  readonly cause: string;
}

export const ownConfigsMax = 1_024;

export interface OwnConfig {
  readonly name: string;
  readonly content: string;
  /** The content is binary: base64, unless it is sealed. */
  readonly binary?: true;
  /** The node seals the content before it stores the spec. */
  readonly secret?: true;
  /** Makes the content a login, `USER:PASSWORD`, for pulls from `HOST[:PORT][/PATH]` (images/pull-access.ts). */
  readonly registry?: string;
}

/** A file or variable of a config set. Exactly one of `from` and `text` is set. */
export interface SetEntry {
  /** A relative path, or the name of a variable. */
  readonly name: string;
  /** The name of an own config. */
  readonly from?: string;
  /** A text whose `$(NAME)` references are replaced on the node. */
  readonly text?: string;
  /** A file's permission bits. Defaults to 0o644. */
  readonly mode?: number;
}

export interface ConfigSet {
  readonly name: string;
  readonly entries: readonly SetEntry[];
}

export const remoteTypes = ["nfs", "nfs4", "cifs"] as const;

export interface RemoteSource {
  readonly type: (typeof remoteTypes)[number];
  /** `[HOST]:/PATH` for NFS, and `//HOST/SHARE[/PATH]` for SMB. */
  readonly device: string;
  /** Mount options, separated by commas. A stored spec has them sealed, because they may hold a password. */
  readonly options?: string;
}

export type CsiValues = Readonly<Record<string, string>>;

/** Settings that a driver declares for all its volumes, and that a mount can override. */
export interface CsiDefaults {
  readonly parameters?: CsiValues;
  /** The name of a secret in the declaring deployment's namespace. */
  readonly secret?: string;
  readonly fsType?: string;
}

/** Makes a deployment's replicas the CSI driver of their nodes. */
export interface CsiDriverSpec extends CsiDefaults {
  readonly name: string;
  /** The operator vouches that ControllerUnpublishVolume stops the writes of a machine that still runs. */
  readonly fences?: true;
  /** The container that serves the controller service. By default, one socket serves all services. */
  readonly controller?: string;
}

export interface CsiSource extends CsiDefaults {
  readonly driver: string;
  /** The driver's ID of an existing volume. `parameters` are then the volume's context. */
  readonly id?: string;
  readonly sizeBytes?: number;
  /** By default, the volume is attached to one node at a time. */
  readonly access?: "many";
}
