/** An application's volumes with their usage, and the state of their backups. */
import { formatCheckedBackup, isBackupFailing } from "../../../../format/backup-summary.ts";
import { joined } from "../../../../format/counting.ts";
import type { Named, VolumeUsage } from "../../page-messages.ts";
import { mountedVolumes, type DeploymentRow } from "../../state/deployment-row.ts";
import type { FleetViewModel } from "../../state/view-model.ts";
import { hrefOf } from "../route.ts";
import { Usage, useVolumes } from "../usage.tsx";
import { Command, Name, ReadFailure, useWithTarget } from "../widgets.tsx";

interface Props {
  readonly application: Named;
  readonly rows: readonly DeploymentRow[];
  /** All rows of the namespace. */
  readonly neighbors: readonly DeploymentRow[];
  readonly viewModel: FleetViewModel;
}

export function Storage({ application, rows, neighbors, viewModel: { nowMs, machines } }: Props) {
  const { answer: volumes, problem } = useVolumes({ ...application, isApplication: true }, rows, nowMs);
  const aimed = useWithTarget();
  if (volumes === undefined ? rows.flatMap(mountedVolumes).length === 0 : volumes.length === 0) return null;
  const listed = (volumes ?? []).map((one) => ({
    ...one,
    store: neighbors.find(({ key }) => key.name === one.storedBy),
    label: labelOf(one, volumes ?? []),
  }));
  const hasBackups = neighbors.some(({ addOn, backup }) => addOn === "backup" || backup !== undefined);
  return (
    <div class="two">
      <section class="volumes">
        <h2>Volumes</h2>
        {volumes === undefined && problem === undefined && <p class="muted">Measuring…</p>}
        <ul class="facts">
          {listed.map(({ store, label, ...volume }) => (
            <li key={label}>
              {store === undefined ? (
                <Name text={label} />
              ) : (
                <a class="node" href={hrefOf(store.name)}>
                  <Name text={label} />
                </a>
              )}{" "}
              <Usage volume={volume} store={store} />
              <small class="line">
                <Name text={formatPlace(volume, machines)} />
              </small>
            </li>
          ))}
        </ul>
        <ReadFailure problem={problem} />
      </section>
      <section class="backups">
        <h2>Backups</h2>
        {hasBackups ? (
          <ul class="facts">
            {listed.map(({ store, label }) => (
              <li key={label}>
                <Name text={label} />{" "}
                <small class={store?.backup && isBackupFailing(store.backup) ? "bad" : undefined}>
                  {store === undefined
                    ? "not covered"
                    : formatCheckedBackup(store.backup ?? { state: "unknown" }, nowMs)}
                </small>
              </li>
            ))}
          </ul>
        ) : (
          <p class="muted">
            This namespace has no backup add-on.{" "}
            <Command text={aimed(`muster add backup -n ${application.namespace}`)} />
          </p>
        )}
      </section>
    </div>
  );
}

/** Adds the owner's name if several volumes have the same name. */
function labelOf({ volume, owner }: VolumeUsage, all: readonly VolumeUsage[]): string {
  const isAmbiguous = all.filter((one) => one.volume === volume).length > 1;
  return isAmbiguous && owner !== undefined ? `${owner}/${volume}` : volume;
}

function formatPlace({ kind, nodes, users }: VolumeUsage, machines: FleetViewModel["machines"]): string {
  const named = nodes.map((node) =>
    machines.some(({ name, status }) => name === node && status === "dead") ? `${node} (down)` : node,
  );
  const where = nodes.length === 0 ? "" : `, on ${joined(named)}`;
  return `${kind}${where}; ${users.length === 0 ? "not mounted" : `used by ${joined(users)}`}`;
}
