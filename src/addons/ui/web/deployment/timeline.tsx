/** A deployment's timeline, newest first. Each incident has a chart and a list of steps. */
import { useEffect, useState } from "preact/hooks";
import { formatOffset, formatElapsed } from "../../../../format/duration.ts";
import type { Problem } from "../../../../model/problems/problem.ts";
import type { Incident, Lane } from "../../../../format/timeline/incident.ts";
import { incidentsOf } from "../../../../format/timeline/incidents.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import type { DashboardState } from "../../state/dashboard-state.ts";
import { callServer, problemOf } from "../connection.ts";
import { withoutRepeatedError } from "../repeated-errors.ts";
import { formatProblemSentences } from "../sentences.ts";
import { Moment, Name } from "../widgets.tsx";
import { isHolderName } from "../../../../format/volume-names.ts";

interface Props {
  readonly row: DeploymentRow;
  readonly state: DashboardState;
  readonly nowMs: number;
  /** The errors that the page has shown already. */
  readonly shown?: readonly string[];
}

const incidentsFew = 12;

export function Timeline({ row, state, nowMs, shown = [] }: Props) {
  const recent = state.timeline(row.name);
  const [isAll, setAll] = useState(false);
  const [fullHistory, setFullHistory] = useState<readonly Incident[]>();
  const [problem, setProblem] = useState<Problem>();
  // The watch has only the latest events, so the full history is requested separately.
  useEffect(() => {
    let isLate = false;
    if (isAll)
      callServer("history", row.key).then(
        (events) =>
          isLate || (setFullHistory(incidentsOf(events, state.nodeName).toReversed()), setProblem(undefined)),
        (error: unknown) => isLate || setProblem(problemOf(error)),
      );
    return () => void (isLate = true);
  }, [isAll, recent]);
  const incidents = isAll ? (fullHistory ?? recent) : recent.slice(0, incidentsFew);
  const isFromStart = incidents.at(-1)?.steps[0]?.kind === "declared";
  return (
    <section>
      <h2>What happened</h2>
      <ol class="story">
        {incidents.map((incident, at) => (
          <IncidentItem
            key={incident.key}
            incident={incident}
            isNewest={at === 0}
            isWrong={at === 0 && incident.isBad && row.needsAttention}
            nowMs={nowMs}
            shown={shown}
          />
        ))}
      </ol>
      {state.hasGap(row.name) && !isAll && (
        <p>
          <small>Some events were missed during a disconnect.</small>
        </p>
      )}
      {(isAll || !isFromStart) && (
        <button type="button" class="more" onClick={() => setAll(!isAll)}>
          {isAll ? "Show only the latest" : "Show the full history"}
        </button>
      )}
      {isAll && problem !== undefined && (
        <p class="bad" role="alert">
          {formatProblemSentences(problem)}
        </p>
      )}
    </section>
  );
}

interface IncidentItemProps {
  readonly incident: Incident;
  readonly isNewest: boolean;
  readonly isWrong: boolean;
  readonly shown: readonly string[];
  readonly nowMs: number;
}

function IncidentItem({ incident, isNewest, isWrong, shown, nowMs }: IncidentItemProps) {
  // Each item has its own open state, so that the arrival of a newer incident does not close the incident
  // being read.
  const [isOpen, setOpen] = useState(isNewest && incident.isBad);
  return (
    <li>
      <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary data-row>
          <Moment atMs={incident.atMs} nowMs={nowMs} />
          <span class={isWrong ? "bad" : undefined}>
            <Name text={withoutRepeatedError(incident.headline, shown)} />
          </span>
          <small>{incident.tookMs !== undefined && formatElapsed(incident.tookMs)}</small>
        </summary>
        {isOpen && <LaneChart incident={incident} />}
        {isOpen && (
          <ol class="steps">
            {incident.steps.map(({ afterMs, words }, at) => (
              <li key={at}>
                <small>{formatOffset(afterMs)} s</small>
                <Name
                  text={withoutRepeatedError(words, incident.isBad ? [...shown, incident.headline] : shown)}
                />
              </li>
            ))}
          </ol>
        )}
      </details>
    </li>
  );
}

const lanesMax = 12;
const tickSeconds = [0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 30, 60, 120, 300, 600];

/**
 * A chart with one lane per replica and time running left to right. Screen readers get the same information
 * from the steps.
 */
function LaneChart({ incident: { deployment, lanes, spanMs } }: { readonly incident: Incident }) {
  // Extend the axis past the last step, so that the state that begins at that step is visible.
  const widthMs = spanMs * 1.18;
  const tick = tickSeconds.find((seconds) => widthMs / 1000 / seconds <= 6);
  if (spanMs < 100 || tick === undefined || lanes.length === 0 || lanes.length > lanesMax) return null;
  const ticks = Array.from({ length: Math.floor((spanMs * 1.12) / 1000 / tick) + 1 }, (_, at) => at * tick);
  return (
    <div class="timeline" aria-hidden="true">
      {lanes.map((lane) => (
        <Stretches key={lane.replica} deployment={deployment} lane={lane} widthMs={widthMs} />
      ))}
      <div class="ticks">
        <b />
        <div class="lane">
          {ticks.map((seconds) => (
            <span key={seconds} style={{ left: share(seconds * 1000, widthMs) }}>
              {Number(seconds.toFixed(1))} s
            </span>
          ))}
        </div>
      </div>
    </div>
  );
}

const share = (ms: number, widthMs: number): string => `${(ms / widthMs) * 100}%`;

function Stretches({
  deployment,
  lane: { replica, stretches },
  widthMs,
}: {
  readonly deployment: string;
  readonly lane: Lane;
  readonly widthMs: number;
}) {
  const [first] = stretches;
  const last = stretches.at(-1);
  return (
    <div>
      <b>{isHolderName(deployment) ? "volume" : `replica ${replica}`}</b>
      <div class="lane">
        <p>
          {first?.state === "lost" && first !== last && <span class="bad">{first.words}</span>}
          <span>{last?.words}</span>
        </p>
        {stretches.map((one, at) => (
          <i
            key={at}
            class={one.state}
            title={one.words}
            style={{
              left: share(one.fromMs, widthMs),
              width: share((one === last ? widthMs : one.untilMs) - one.fromMs, widthMs),
            }}
          />
        ))}
      </div>
    </div>
  );
}
