/** The page of an application: its problems, services, host names, volumes, backups and releases. */
import { namesTable } from "../../../../client/ingress/cells.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import { formatServing, formatSeverity, shortName } from "../../../../format/health.ts";
import { joined } from "../../../../format/counting.ts";
import type { Named } from "../../page-messages.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { byKindAndName, releasedApplicationOf } from "../../state/groups.ts";
import { formatRunState } from "../../state/run-state.ts";
import { Causes } from "../fleet/causes.tsx";
import { HostLink } from "../fleet/hosts.tsx";
import type { Live } from "../live.ts";
import { hrefOf } from "../route.ts";
import { Table } from "../table.tsx";
import { formatMemory } from "../usage.tsx";
import { Name } from "../widgets.tsx";
import { Releases } from "./releases.tsx";
import { Updates } from "./updates.tsx";
import { Storage } from "./storage.tsx";

export function ApplicationPage({ live, application }: { readonly live: Live; readonly application: Named }) {
  const { viewModel } = live;
  const { namespace, name } = application;
  const health = viewModel.applications.find(
    (one) => one.namespace === namespace && one.application === name,
  );
  const neighbors = viewModel.rows.filter(({ key }) => key.namespace === namespace);
  // The members include shared volumes, and deployments whose application is unknown without a leader.
  const rows = neighbors
    .filter(
      (row) =>
        releasedApplicationOf(row)?.name === name || health?.members.some((one) => one.name === row.name),
    )
    .toSorted(byKindAndName);
  const causes = viewModel.causes.flatMap((cause) => {
    const own = cause.rows.filter((row) => rows.includes(row) || row.name === cause.cause.name);
    return own.some((row) => rows.includes(row)) ? { ...cause, rows: own } : [];
  });
  return (
    <>
      <h1 tabIndex={-1}>
        <Name text={name} />{" "}
        {health !== undefined && <span class={`muted ${health.severity}`}>is {formatServing(health)}</span>}
      </h1>
      <div class="lead">
        <p class="muted">
          {rows.length === 0 ? "No deployment of this application is visible" : "Application"} in the
          namespace {namespace}
        </p>
        <Updates rows={rows} nowMs={viewModel.nowMs} />
        <Causes viewModel={{ causes, machines: [] }} />
      </div>
      <Services rows={rows.filter(({ volume }) => volume === undefined)} />
      <Hosts rows={rows} nowMs={viewModel.nowMs} />
      <Storage application={application} rows={rows} neighbors={neighbors} viewModel={viewModel} />
      <Releases live={live} application={application} />
    </>
  );
}

function Services({ rows }: { readonly rows: readonly DeploymentRow[] }) {
  if (rows.length === 0) return null;
  return (
    <section class="services">
      <h2>Services</h2>
      <Table heads={["Service", "State", "Image", "CPU", "Memory"]} items={rows} few={24}>
        {(row) => (
          <tr key={row.name}>
            <th scope="row">
              <a class="node" data-row href={hrefOf(row.name)}>
                <Name text={row.key.name} />
              </a>
            </th>
            <td class={row.health.severity}>
              {row.job !== undefined && !row.needsAttention ? row.status : formatRunState(row)}
              {row.health.serving === "yes" && <small> on {joined(row.on)}</small>}
              {row.needsAttention && ` (${formatSeverity(row.health)}${formatNeeded(row)})`}
            </td>
            <td>
              <small>
                <Name text={row.addOn === undefined ? row.images.join(", ") : "add-on"} />
              </small>
            </td>
            <td class="figure">{formatCpuPercent(row.cpuMillis)}</td>
            <td class="figure">{formatMemory(row)}</td>
          </tr>
        )}
      </Table>
    </section>
  );
}

function formatNeeded({ health: { blockedBy }, key }: DeploymentRow): string {
  return blockedBy === undefined ? "" : `: needs ${shortName(blockedBy, key.namespace)}`;
}

function Hosts({ rows, nowMs }: { readonly rows: readonly DeploymentRow[]; readonly nowMs: number }) {
  if (rows.every(({ names, ports }) => names.length + ports.length === 0)) return null;
  return (
    <section class="hosts">
      <h2>Host names and ports</h2>
      <ul class="facts">
        {rows.flatMap(({ key, names, ports }) => [
          ...namesTable(names, nowMs).rows.map(({ row, words: [, , , certificate = ""] }) => (
            <li key={`${key.name} ${row.name}`}>
              <span>
                <HostLink row={row} />
              </span>{" "}
              <small>
                {row.takenBy === undefined && row.kind !== "closed" ? `to ${key.name}` : "not served"}
                {/\w/.test(certificate) && `; certificate: ${certificate}`}
              </small>
            </li>
          )),
          ...ports.map((port) => (
            <li key={`${key.name} ${port}`}>
              <span>Port {port}</span> <small>to {key.name}</small>
            </li>
          )),
        ])}
      </ul>
    </section>
  );
}
