/** A deployment's host names and ports, its volumes with their copies, and the names of its secrets. */
import {
  displayedCopies,
  formatCopyState,
  formatDependence,
  formatVerification,
} from "../../../../format/copies-status.ts";
import { formatPublishedPorts } from "../../../../format/published-ports.ts";
import { activeCopies } from "../../../../model/problems/copies-diagnosis.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { WatchedDeployment } from "../../../../model/watch/stream.ts";
import type { DeploymentDetails } from "../../page-messages.ts";
import { mountedVolumes, type DeploymentRow } from "../../state/deployment-row.ts";
import { HostLink } from "../fleet/hosts.tsx";
import { sentence } from "../sentences.ts";
import { Table } from "../table.tsx";
import { Usage, useVolumes } from "../usage.tsx";
import { Name, NodeLink } from "../widgets.tsx";
import { hrefOf } from "../route.ts";
import { wordedFor } from "../../../../format/volume-names.ts";
import { formatCheckedBackup, isBackupFailing } from "../../../../format/backup-summary.ts";

interface Props {
  readonly row: DeploymentRow;
  readonly details: DeploymentDetails | undefined;
}

export function Addresses({ row: { is, key, names }, details }: Props) {
  if (is === undefined || is.outline.networkMode === "none") return null;
  if (is.job !== undefined && names.length + is.ports.length === 0) return null;
  return (
    <section>
      <h2>Host names and ports</h2>
      <ul class="facts">
        {names.map((one) => (
          <li key={one.name}>
            <span>
              <HostLink row={one} />
            </span>{" "}
            <small>
              {one.takenBy === undefined && one.kind !== "closed" ? "through the ingress" : "not served"}
            </small>
          </li>
        ))}
        <li>
          <Name text={`${key.name}.${key.namespace}`} /> <small>in the fleet</small>
        </li>
        {details?.aliases.map((alias) => (
          <li key={alias}>
            <Name text={alias} /> <small>in the namespace</small>
          </li>
        ))}
        {is.ports.map((port, at) => {
          const published = formatPublishedPorts({ ...is, ports: [port] }, is.replicas);
          return (
            <li key={at}>
              <span>
                Port {port.container}/{port.protocol}
              </span>{" "}
              <small>
                {published.length === 0 ? "not published" : sanitize(`published as ${published.join(", ")}`)}
              </small>
            </li>
          );
        })}
      </ul>
    </section>
  );
}

interface VolumesProps extends Props {
  readonly nowMs: number;
  readonly rows: readonly DeploymentRow[];
}

export function Volumes({ row, details, nowMs, rows }: VolumesProps) {
  const { is, key, dataText, backup } = row;
  const mounts = details?.volumes ?? mountedVolumes(row).map((name) => ({ name, targets: [], kind: "" }));
  const related = rows.filter(
    (one) => one === row || (one.key.namespace === key.namespace && one.volume?.users.includes(key.name)),
  );
  const { answer: usages } = useVolumes({ ...key, isApplication: false }, related, nowMs);
  if (mounts.length === 0) return null;
  return (
    <section class="volumes">
      <h2>Volumes</h2>
      <ul class="facts">
        {mounts.map(({ name, targets, kind }) => {
          const usage = usages?.find(({ volume }) => volume === name);
          const shared = related.find(({ volume }) => volume?.name === name);
          return (
            <li key={name}>
              {shared !== undefined ? (
                <a class="node" href={hrefOf(shared.name)}>
                  <Name text={name} />
                </a>
              ) : (
                <Name text={name} />
              )}{" "}
              {usage !== undefined && <Usage volume={usage} store={shared ?? row} />}
              <small class="line">
                <Name text={[...targets, kind].join(", ")} />
              </small>
            </li>
          );
        })}
      </ul>
      {is?.copies === undefined ? (
        dataText !== undefined && <p class="remark">{sentence(dataText)}</p>
      ) : (
        <Copies is={is} nowMs={nowMs} />
      )}
      <Backup backup={backup} nowMs={nowMs} />
    </section>
  );
}

export function SharedVolumeUsage({ row, nowMs }: Pick<VolumesProps, "row" | "nowMs">) {
  const [volume] = useVolumes({ ...row.key, isApplication: false }, [row], nowMs).answer ?? [];
  if (volume === undefined) return null;
  return (
    <ul class="facts">
      <li>
        <span>Usage</span> <Usage volume={volume} store={row} />
      </li>
    </ul>
  );
}

export function Backup({ backup, nowMs }: Pick<DeploymentRow, "backup"> & { readonly nowMs: number }) {
  if (backup === undefined) return null;
  return (
    <p class="remark">
      Backup:{" "}
      <span class={isBackupFailing(backup) ? "bad" : undefined}>{formatCheckedBackup(backup, nowMs)}</span>
    </p>
  );
}

export function Copies({ is, nowMs }: { readonly is: WatchedDeployment; readonly nowMs: number }) {
  const { copies: slots = [] } = is;
  const copies = slots.flatMap((slot) =>
    displayedCopies(slot).map((copy) => ({ ...copy, replica: slot.replica })),
  );
  const remarks = slots.some(({ isStale }) => isStale)
    ? ["only a leader knows which copies are current"]
    : activeCopies(is).flatMap((slot) =>
        [
          formatDependence(slot, is.name),
          slot.problem === undefined ? [] : wordedFor(is.name, slot.problem),
          formatVerification(slot, nowMs),
        ]
          .flat()
          .map((text) => (slots.length > 1 ? `replica ${slot.replica}: ${text}` : text)),
      );
  return (
    <>
      <Table heads={["Copy", "State"]} items={copies}>
        {(copy) => (
          <tr key={`${copy.replica} ${copy.node}`}>
            <th scope="row">
              Copy {slots.length > 1 && `of replica ${copy.replica} `}on <NodeLink name={copy.nodeName} />
            </th>
            <td class="end">
              <small class={copy.state === "outdated" || !copy.isNodeUp ? "bad" : undefined}>
                {sanitize(formatCopyState(copy, nowMs))}
              </small>
            </td>
          </tr>
        )}
      </Table>
      <p class="remark">{remarks.map(sentence).join(" ")}</p>
    </>
  );
}

export function Secrets({ secrets }: Pick<DeploymentDetails, "secrets">) {
  if (secrets.length === 0) return null;
  return (
    <section>
      <h2>Secrets</h2>
      <Table heads={["Secret", "Used as"]} items={secrets}>
        {({ name, version, uses }, at) => (
          <tr key={at}>
            <th scope="row">
              <Name text={name} /> {version !== undefined && <small class="whole">version {version}</small>}
            </th>
            <td class="end">
              <small>
                <Name text={uses.join(", ")} />
              </small>
            </td>
          </tr>
        )}
      </Table>
    </section>
  );
}
