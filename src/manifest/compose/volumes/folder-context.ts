/** The inputs of the checks that compare a project's mounts with the fleet's data. */
import type { Tree } from "../files/tree.ts";
import type { ServiceContext } from "../services/service-context.ts";
import type { DeployedData } from "./deployed-data.ts";
import type { FolderOptions } from "./fleet-data.ts";

export interface FolderContext extends ServiceContext, FolderOptions {
  readonly data: DeployedData;
  /** The command that imports the project's data. */
  readonly importCommand: string;
  /** Returns the instruction for confirming a switch of these deployments. */
  readonly confirmation: (deployments: readonly string[]) => string;
  /** Stops an apply of these deployments. */
  readonly block: (deployments: readonly string[], at: Tree, message: string) => void;
}
