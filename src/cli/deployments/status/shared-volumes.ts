/** Shared replicated volumes in `muster ps` and `muster inspect`. */
import type { CopyView } from "../../../model/problems/deployment-problem.ts";
import type { DiagnosedDeployment } from "../../../model/problems/diagnosis.ts";
import type { ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { displayedCopies, formatBriefCopies } from "../../../format/copies-status.ts";
import { formatBytes } from "../../../format/bytes.ts";
import { formatStatus } from "../../../format/deployment-status.ts";
import { formatTable } from "../../terminal/table.ts";
import { stopsWithout } from "../../../model/problems/critical-nodes.ts";
import { copyBytesOf } from "../../../model/storage/replication.ts";
import { usersOf, usesHolder, volumeOf } from "../../../model/storage/held-volumes.ts";
import { heldVolumeOf } from "../../../model/storage/volume-holder.ts";

export interface SharedVolumeView extends Pick<DiagnosedDeployment, "namespace" | "troubles"> {
  readonly volume: string;
  readonly users: readonly string[];
  /** Absent if no member of the volume's cohort responds. */
  readonly storageBytes?: number;
  readonly copies: readonly CopyView[];
  readonly stopsWithout: readonly string[];
  readonly status: string;
}

export function sharedVolumeView(
  holder: DiagnosedDeployment,
  all: readonly ListedDeployment[],
): SharedVolumeView {
  const { namespace, name, spec, troubles, desired, copies = [] } = holder;
  return {
    namespace,
    volume: volumeOf(holder) ?? name,
    users: usersOf(holder, all).users.map((user) => user.name),
    ...(heldVolumeOf(spec) !== undefined && { storageBytes: copyBytesOf(spec, copies) }),
    copies: copies.flatMap(displayedCopies),
    stopsWithout: stopsWithout(holder),
    status: desired === 0 && troubles.length === 0 ? "stopped" : formatStatus(holder, troubles),
    troubles,
  };
}

/** Adds the shared replicated volumes that the deployment mounts, if it has any. */
export function withVolumes<View extends DiagnosedDeployment>(
  view: View,
  holders: readonly DiagnosedDeployment[],
  all: readonly ListedDeployment[],
): View & { readonly volumes?: readonly SharedVolumeView[] } {
  const volumes = holders.filter((one) => usesHolder(view, one)).map((one) => sharedVolumeView(one, all));
  return volumes.length === 0 ? view : { ...view, volumes };
}

export function formatVolumeTable(
  holders: readonly DiagnosedDeployment[],
  all: readonly ListedDeployment[],
): string {
  const hasCritical = holders.some((holder) => stopsWithout(holder).length > 0);
  return formatTable(
    ["NAMESPACE", "VOLUME", "SIZE", "USED BY", "COPIES", ...(hasCritical ? ["STOPS WITHOUT"] : []), "STATUS"],
    holders.map((holder) => {
      const view = sharedVolumeView(holder, all);
      return [
        view.namespace,
        view.volume,
        view.storageBytes === undefined ? "?" : formatBytes(view.storageBytes),
        view.users.join(),
        formatBriefCopies(holder.copies ?? []),
        ...(hasCritical ? [view.stopsWithout.join()] : []),
        view.status,
      ];
    }),
  );
}
