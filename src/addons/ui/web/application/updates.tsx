/** The list of applications with an update in progress, each with its release. */
import { joined } from "../../../../format/counting.ts";
import { formatAge } from "../../../../format/duration.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { formatGroupName, groupsOf, releasedApplicationOf, type Group } from "../../state/groups.ts";
import { formatReleaseInProgress, releasesEveryMs } from "../../state/release-texts.ts";
import { isUpdating } from "../../state/run-state.ts";
import type { Named } from "../../page-messages.ts";
import { useAnswer } from "../use-answer.ts";
import { Name } from "../widgets.tsx";

/** Each line polls a history. */
const linesMax = 4;

export function Updates({
  rows,
  nowMs,
}: {
  readonly rows: readonly DeploymentRow[];
  readonly nowMs: number;
}) {
  const groups = groupsOf(rows.filter(({ is, isUnsure }) => !isUnsure && isUpdating(is)));
  if (groups.length === 0) return null;
  return (
    <ul class="troubles updates" aria-label="Updates in progress">
      {groups.slice(0, linesMax).map((group) => {
        const application = group.application && group.rows[0] && releasedApplicationOf(group.rows[0]);
        return (
          <li key={group.key}>
            <i class="dot starts" />
            <p>
              {application !== undefined && <Release application={application} group={group} nowMs={nowMs} />}
              <Name text={formatUpdates(group, nowMs)} />
            </p>
          </li>
        );
      })}
    </ul>
  );
}

function Release({
  application,
  group,
  nowMs,
}: {
  readonly application: Named;
  readonly group: Group;
  readonly nowMs: number;
}) {
  const [last] = useAnswer("releases", application, Math.floor(nowMs / releasesEveryMs)).answer ?? [];
  const text = last && formatReleaseInProgress(last, formatGroupName(group));
  return text === undefined ? null : <Name text={`${text} `} />;
}

function formatUpdates({ rows }: Group, nowMs: number): string {
  const states = Map.groupBy(rows, ({ is }) => {
    if (is?.heldUpdate !== undefined) return "Waiting to update";
    const failure = is?.rollout?.failure;
    if (failure === undefined) return is?.awaitsTraffic ? "Waiting for enough requests to judge" : "Updating";
    return failure.templateHash === is?.templateHash ? "Failing to update" : "Rolling back";
  });
  return [...states]
    .map(([state, same]) => {
      const sinceMs = Math.min(...same.map(({ is }) => (is?.heldUpdate ?? is?.rollout)?.declaredMs ?? nowMs));
      return `${state} ${joined(same.map(({ label }) => label))} (${formatAge(Math.max(0, nowMs - sinceMs))}).`;
    })
    .join(" ");
}
