/** The page of one deployment: its problems, followed by its timeline, logs or a shell. */
import { joined } from "../../../../format/counting.ts";
import { formatRunState } from "../../state/run-state.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { usePropose } from "../changes.tsx";
import { HostLink } from "../fleet/hosts.tsx";
import type { Live } from "../live.ts";
import { fleetHref, hrefOf, type Route, type Tab } from "../route.ts";
import { ProblemItem } from "../problem.tsx";
import { Charts } from "./charts.tsx";
import { Cohort, Replicas } from "./cohort.tsx";
import { Logs } from "./logs.tsx";
import { Runs } from "./runs.tsx";
import { Shell } from "./shell.tsx";
import { Timeline } from "./timeline.tsx";

interface Props {
  readonly live: Live;
  readonly row: DeploymentRow;
  readonly route: Route;
}

export function DeploymentPage({ live, row, route }: Props) {
  const propose = usePropose();
  const tab = route.tab === "shell" && propose === undefined ? "story" : route.tab;
  const { name: deployment, is, images, ports, labels, names } = row;
  const link = (to: Tab, text: string, key: string) => (
    <a href={hrefOf(deployment, to)} data-key={key} aria-current={tab === to ? "page" : undefined}>
      {text}
    </a>
  );
  const choice = hrefOf(deployment, tab, route);
  return (
    <>
      <h1 tabIndex={-1}>
        {row.label} <span class={row.needsAttention ? "bad" : "muted"}>{formatRunState(row)}</span>
      </h1>
      <p class="muted">
        {images.join(", ")}
        {ports.length > 0 && `, on ${ports.length === 1 ? "port" : "ports"} ${joined(ports)}`}
      </p>
      {names.length > 0 && (
        <ul class="hosts" aria-label="Host names">
          {names.map((one) => (
            <li key={one.name}>
              <HostLink row={one} />
            </li>
          ))}
        </ul>
      )}
      {labels.length > 0 && (
        <ul class="labels" aria-label="Labels">
          {labels.map((label) => (
            <li key={label}>{label}</li>
          ))}
        </ul>
      )}
      {row.problems.length > 0 && (
        <ul class="troubles" aria-label="Problems">
          {row.problems.map((problem) => (
            <li key={`${problem.kind} ${problem.id}`}>
              <i class={`dot ${problem.needs === "time" ? "starts" : "fails"}`} />
              <div>
                <ProblemItem row={row} problem={problem} />
              </div>
            </li>
          ))}
        </ul>
      )}
      <div class="tabs">
        <nav aria-label="Views">
          {link("story", "Timeline", "t")}
          {link("logs", "Logs", "l")}
          {propose !== undefined && link("shell", "Shell", "s")}
        </nav>
        {propose !== undefined && is?.status === "active" && (
          <>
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
      {tab === "story" && (
        <>
          {row.job !== undefined && <Runs job={row.job} />}
          <div class="two">
            <Cohort row={row} machines={live.viewModel.machines} />
            <Replicas row={row} />
          </div>
          <Charts row={row} nowMs={live.viewModel.nowMs} />
          <Timeline row={row} state={live.state} nowMs={live.viewModel.nowMs} />
        </>
      )}
    </>
  );
}

export function NoDeployment({ name }: { readonly name: string }) {
  return (
    <>
      <h1 tabIndex={-1}>There is no {name}.</h1>
      <p class="muted">
        It was deleted, has not been created yet, or you are not allowed to see it.{" "}
        <a href={fleetHref}>Back to the fleet</a>
      </p>
    </>
  );
}
