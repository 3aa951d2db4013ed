/** Connects the loaded images to the node's other modules. */
import type { Members } from "../../../core/cohort/messages.ts";
import type { ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import type { CohortState } from "../../../core/cohort/state.ts";
import type { AgentPorts } from "../../agent-ports.ts";
import type { AgentOptions } from "../../options.ts";
import { LoadedImages, type LoadedImagesPorts } from "./loaded-images.ts";

/** `metaGossip` and `requests` are constructed later, so they are looked up on each use. */
interface OtherModules extends Pick<LoadedImagesPorts, "peers" | "directory" | "membership"> {
  readonly ports: AgentPorts & Pick<LoadedImagesPorts, "discovery">;
  readonly cohortMembers: { all(): readonly { readonly state: CohortState | undefined }[] };
  readonly metaGossip: { changed(): void };
  readonly requests: {
    readonly deployments: { list(namespace: undefined): Promise<readonly ListedDeployment[]> };
  };
  fleetSnapshot(): Members;
}

export function openLoadedImages(modules: OtherModules, options: AgentOptions): LoadedImages {
  const { ports, peers, directory, membership, cohortMembers } = modules;
  return new LoadedImages(
    {
      ...ports,
      peers,
      directory,
      membership,
      fleet: () => modules.fleetSnapshot(),
      recordChanged: () => modules.metaGossip.changed(),
      deployments: () => modules.requests.deployments.list(undefined),
      desiredPins: () =>
        cohortMembers
          .all()
          .flatMap(({ state }) =>
            state?.status === "active" ? (state.pins.get(state.templateHash) ?? []) : [],
          ),
    },
    options,
  );
}
