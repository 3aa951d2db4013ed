/** The page of one deployment: its problems, followed by its overview, its logs or a shell. */
import { formatSeverity } from "../../../../format/health.ts";
import { trafficTitles } from "../../../../format/traffic.ts";
import { formatRunState } from "../../state/run-state.ts";
import { seriousProblemsOf, type DeploymentRow } from "../../state/deployment-row.ts";
import { usePropose } from "../changes.tsx";
import { formatApplication } from "../../state/groups.ts";
import type { Live } from "../live.ts";
import { fleetHref, hrefOf, type Route, type Tab } from "../route.ts";
import { ProblemItem } from "../problem.tsx";
import { withoutRepeatedErrors } from "../repeated-errors.ts";
import { Replicas } from "../replicas.tsx";
import { useAnswer } from "../use-answer.ts";
import { Name, ReadFailure, ReleasesLink } from "../widgets.tsx";
import { Updates } from "../application/updates.tsx";
import { Charts } from "./charts.tsx";
import { Cohort } from "./cohort.tsx";
import { Logs } from "./logs.tsx";
import { Addresses, Secrets, Volumes, Copies, Backup, SharedVolumeUsage } from "./resources.tsx";
import { Runs } from "./runs.tsx";
import { Shell } from "./shell.tsx";
import { Timeline } from "./timeline.tsx";
import { Versions, visibleFailuresOf } from "./versions.tsx";
import { formatName } from "../../../../format/volume-names.ts";

interface Props {
  readonly live: Live;
  readonly row: DeploymentRow;
  readonly route: Route;
}

export function DeploymentPage({ live, row, route }: Props) {
  const propose = usePropose();
  if (row.volume !== undefined) return <VolumePage live={live} row={row} />;
  const tab = route.tab === "shell" && propose === undefined ? "story" : route.tab;
  const { name: deployment, is, images, application } = row;
  const link = (to: Tab, text: string, key: string) => (
    <a href={hrefOf(deployment, to)} data-key={key} aria-current={tab === to ? "page" : undefined}>
      {text}
    </a>
  );
  const choice = hrefOf(deployment, tab, route);
  return (
    <>
      <h1 tabIndex={-1}>
        <Name text={row.label} /> <RunState row={row} />
      </h1>
      <p class="muted">
        <Name text={images.join(", ")} />
        {application !== undefined && `, part of the ${formatApplication(application)}`}
        <ReleasesLink row={row} />
      </p>
      {(is?.awaitsTraffic === true || !row.problems.some(({ kind }) => kind === "updating")) && (
        <Updates rows={[row]} nowMs={live.viewModel.nowMs} />
      )}
      <Problems row={row} volumes={volumeRowsOf(row, live)} />
      <div class="tabs">
        <nav aria-label="Views">
          {link("story", "Overview", "t")}
          {link("logs", "Logs", "l")}
          {propose !== undefined && link("shell", "Shell", "s")}
        </nav>
        {propose !== undefined && is?.status === "active" && (
          <>
            {is.job !== undefined && is.job.isStopped !== true && (
              <button type="button" onClick={() => propose({ kind: "run", deployment })}>
                Run now
              </button>
            )}
            <button
              type="button"
              data-key="+ -"
              onClick={() => propose({ kind: "scale", deployment, replicas: is.desired })}
            >
              Scale
            </button>
            {is.desired > 0 && (
              <button type="button" data-key="r" onClick={() => propose({ kind: "restart", deployment })}>
                Restart
              </button>
            )}
          </>
        )}
      </div>
      {tab === "logs" && <Logs row={row} choice={route} />}
      {tab === "shell" && <Shell key={choice} row={row} choice={route} />}
      {tab === "story" && <Overview live={live} row={row} />}
    </>
  );
}

function VolumePage({ live: { state, viewModel }, row }: Omit<Props, "route">) {
  const { is, key, volume, application } = row;
  const { nowMs, machines } = viewModel;
  return (
    <>
      <h1 tabIndex={-1}>
        <Name text={row.label} /> <RunState row={row} />
      </h1>
      <p class="muted">
        Replicated volume{application !== undefined && `, part of the ${formatApplication(application)}`}
      </p>
      <Problems row={row} />
      <div class="tabs" />
      <div class="two">
        <section>
          <h2>Copies</h2>
          <SharedVolumeUsage row={row} nowMs={nowMs} />
          {is !== undefined && <Copies is={is} nowMs={nowMs} />}
          <Backup backup={row.backup} nowMs={nowMs} />
        </section>
        <section>
          <h2>Used by</h2>
          {volume?.users.length === 0 && <p class="muted">No deployment is known to mount it.</p>}
          <ul class="facts">
            {volume?.users.map((name) => (
              <li key={name}>
                <a href={hrefOf(`${key.namespace}/${name}`)}>
                  <Name text={name} />
                </a>
              </li>
            ))}
          </ul>
        </section>
      </div>
      <Timeline row={row} state={state} nowMs={nowMs} />
      <Cohort row={row} machines={machines} />
    </>
  );
}

function RunState({ row }: Pick<Props, "row">) {
  return (
    <span class={`muted ${row.health.severity}`}>
      {formatRunState(row)}
      {row.needsAttention && ` (${formatSeverity(row.health)})`}
    </span>
  );
}

/** Returns the rows of the shared replicated volumes that the deployment mounts. */
function volumeRowsOf({ key, is }: DeploymentRow, { viewModel }: Live): readonly DeploymentRow[] {
  return viewModel.rows.filter(
    ({ volume, key: { namespace } }) =>
      namespace === key.namespace && volume !== undefined && is?.outline.heldVolumes?.includes(volume.name),
  );
}

/** Lists the deployment's problems, and then those of its `volumes`. */
function Problems({
  row,
  volumes = [],
}: Pick<Props, "row"> & { readonly volumes?: readonly DeploymentRow[] }) {
  const problems = withoutRepeatedErrors([
    ...row.problems.map((problem) => ({ ...problem, of: row })),
    ...volumes
      .filter(({ needsAttention }) => needsAttention)
      .flatMap((of) => seriousProblemsOf(of).map((problem) => ({ ...problem, of }))),
  ]);
  if (problems.length === 0) return null;
  return (
    <ul class="troubles" aria-label="Problems">
      {problems.map(({ of, ...problem }) => (
        <li key={`${of.name} ${problem.kind} ${problem.id}`}>
          <i class={`dot ${problem.needs === "time" ? "starts" : of.health.severity}`} />
          <div>
            <ProblemItem
              row={of}
              problem={of === row ? problem : { ...problem, what: `${of.label}: ${problem.what}` }}
            />
          </div>
        </li>
      ))}
    </ul>
  );
}

const pollIntervalMs = 30_000;

function Overview({ live: { state, viewModel }, row }: Omit<Props, "route">) {
  const { nowMs, machines } = viewModel;
  const { specTag, rollout, running } = row.is ?? {};
  // GitOps records a commit just after it has applied the version, so the rollout's progress causes a read too.
  const revision = [
    specTag,
    rollout?.version,
    rollout?.status,
    running === 0,
    Math.floor(nowMs / pollIntervalMs),
  ].join();
  const { answer: details, problem } = useAnswer("details", row.key, revision);
  const shown = row.problems.map(({ what }) => what);
  return (
    <>
      {row.traffic.length > 0 && (
        <section>
          <h2>Requests in the last minute</h2>
          <p class="traffic">
            {row.traffic.map((text, at) => (
              <span key={at}>
                <b>{text}</b> <small>{trafficTitles[at]}</small>
              </span>
            ))}
          </p>
        </section>
      )}
      <div class="two">
        {row.job !== undefined && <Runs job={row.job} />}
        {(row.job === undefined || row.replicas.length > 0) && (
          <Replicas replicas={row.replicas} column="Node" shown={shown} />
        )}
        <Addresses row={row} details={details} />
        <Volumes row={row} details={details} nowMs={nowMs} rows={viewModel.rows} />
        <Secrets secrets={details?.secrets ?? []} />
      </div>
      <ReadFailure problem={problem} />
      <Versions row={row} details={details} nowMs={nowMs} shown={shown} />
      <Charts row={row} nowMs={nowMs} />
      <Timeline row={row} state={state} nowMs={nowMs} shown={[...shown, ...visibleFailuresOf(row)]} />
      <Cohort row={row} machines={machines} />
    </>
  );
}

export function NoDeployment({ route }: Pick<Props, "route">) {
  const { deployment: name } = route;
  const [namespace = "", own = ""] = name.split("/");
  return (
    <>
      <h1 tabIndex={-1}>There is no {formatName(name)}.</h1>
      <p class="muted">
        It was deleted, has not been created yet, or you are not allowed to see it.{" "}
        <a href={fleetHref}>Back to the fleet</a>
      </p>
      {route.tab === "logs" ? (
        <Logs row={{ name, key: { namespace, name: own }, replicas: [], is: undefined }} choice={route} />
      ) : (
        <a href={hrefOf(name, "logs")}>Show its remaining logs</a>
      )}
    </>
  );
}
