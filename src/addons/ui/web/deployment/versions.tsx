/** A deployment's versions, newest first, with their authors, Git commits and rollback buttons. */
import { formatAge } from "../../../../format/duration.ts";
import { formatReason } from "../../../../format/event-cause.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { DeploymentDetails } from "../../page-messages.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { usePropose } from "../changes.tsx";
import { sentence } from "../sentences.ts";
import { Table } from "../table.tsx";
import { Name } from "../widgets.tsx";

interface Props {
  readonly row: DeploymentRow;
  readonly details: DeploymentDetails | undefined;
  readonly nowMs: number;
}

const currentStates: Readonly<Record<string, string>> = { "under-way": "rolling out", paused: "paused" };

export function Versions({ row: { is, name: deployment, images }, details, nowMs }: Props) {
  const propose = usePropose();
  if (is?.rollout === undefined) return null;
  const { rollout } = is;
  const cause = rollout.failure?.templateHash === is.templateHash ? rollout.failure.cause : undefined;
  const originOf = (version: number) => details?.versions.find((one) => one.version === version);
  const current = {
    ...rollout,
    images: images.join(", "),
    contents: originOf(rollout.version) && details?.contents,
    outcome: cause === undefined ? (currentStates[rollout.status] ?? "") : "failed",
    cause,
  };
  const versions = [current, ...rollout.former.toSorted((a, b) => b.version - a.version)];
  return (
    <section class="versions">
      <h2>Versions</h2>
      <Table heads={["Version", "Content", "Applied", "Rollback"]} items={versions} few={5}>
        {(one) => {
          const { author, commit } = originOf(one.version) ?? {};
          return (
            <tr key={one.version}>
              <th scope="row" class="number">
                {one.version}
              </th>
              <td>
                <Name text={one.contents ?? one.images} />{" "}
                <small class={one === current && cause !== undefined ? "bad" : undefined}>
                  {sanitize(
                    one.cause === undefined ? one.outcome : `${one.outcome}: ${formatReason(one.cause)}`,
                  )}
                </small>
                {commit !== undefined && (
                  <div>
                    <small>
                      <code title={sanitize(commit.id)}>{sanitize(commit.id.slice(0, 7))}</code>{" "}
                      {sanitize(commit.subject)}
                    </small>
                  </div>
                )}
              </td>
              <td>
                <small>
                  {formatAge(nowMs - one.declaredMs)} ago
                  {author !== undefined && (
                    <>
                      {" "}
                      by <Name text={author} />
                    </>
                  )}
                </small>
              </td>
              <td class="figure">
                {one === current
                  ? "current"
                  : propose !== undefined &&
                    is.status === "active" && (
                      <button
                        type="button"
                        class="offer"
                        onClick={() => propose({ kind: "rollback", deployment, to: one.version })}
                      >
                        Roll back<span class="unseen"> to version {one.version}</span>
                      </button>
                    )}
              </td>
            </tr>
          );
        }}
      </Table>
      {details?.commitsNote !== undefined && <p class="remark">{sentence(details.commitsNote)}</p>}
    </section>
  );
}
