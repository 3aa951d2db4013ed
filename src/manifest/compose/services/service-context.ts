/** The inputs and collectors that all the functions that translate a Compose service share. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { DeploymentName } from "../../../model/ids.ts";
import type { MissingPath } from "../volumes/inline-files.ts";
import type { Replacement } from "../volumes/fleet-data.ts";
import type { Tree } from "../files/tree.ts";
import type { Fault } from "../../yaml/source.ts";
import type { Project } from "../files/project.ts";
import type { Report } from "../files/report.ts";
import type { ComposeHost } from "../files/compose-host.ts";

export interface ImageBuild {
  readonly image: string;
  /** An absolute directory, or a URL that the builder fetches. */
  readonly context: string;
  readonly inlineDockerfile: string | undefined;
  readonly architectures: readonly string[];
  readonly pullsBase: boolean;
  /** Each flag is one word, such as `--target=app`, so that no value is taken for a flag. */
  readonly flags: readonly string[];
  /** The contents of the build secrets, by ID. */
  readonly secrets: ReadonlyMap<string, string | Uint8Array>;
}

export interface ServiceContext {
  readonly project: Project;
  readonly composeHost: ComposeHost;
  readonly report: Report;
  /** Collects the bind mount sources that do not exist, by path. */
  readonly missing: Map<string, MissingPath>;
  /** Collects what replaces a bind mount of a relative path, by its entry in `volumes`. */
  readonly replacements: Map<Tree, Replacement>;
  readonly namespace: string;
  readonly isDeployed: (key: DeploymentKey) => boolean;
  /** Collects `Composed.downtimeAdvice`. */
  readonly downtimeAdvice: Map<DeploymentName, string>;
  /** Collects the images to build, by deployment name. Undefined if the caller builds no images. */
  readonly builds: Map<string, ImageBuild> | undefined;
  /** Collects the services that need an earlier build. Undefined if such a service is an error. */
  readonly unbuilt: Map<string, Fault> | undefined;
}
