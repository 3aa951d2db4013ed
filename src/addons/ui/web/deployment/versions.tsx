/** A deployment's versions, newest first, with their digests, origins and rollback buttons. */
import { formatAge } from "../../../../format/duration.ts";
import { formatReason } from "../../../../format/event-cause.ts";
import { formatCommit } from "../../../../format/releases.ts";
import { shortDigest } from "../../../../model/images/pin.ts";
import { shortList } from "../../../../model/short-list.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { DeploymentDetails } from "../../page-messages.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import { usePropose } from "../changes.tsx";
import { withoutRepeatedError } from "../repeated-errors.ts";
import { sentence } from "../sentences.ts";
import { Table } from "../table.tsx";
import { Name } from "../widgets.tsx";

interface Props {
  readonly row: DeploymentRow;
  readonly details: DeploymentDetails | undefined;
  readonly nowMs: number;
  /** The errors that the page has shown already. */
  readonly shown: readonly string[];
}

const currentStates: Readonly<Record<string, string>> = { "under-way": "rolling out", paused: "paused" };

const versionsFew = 5;

/** Returns why earlier versions failed, for the rows that the list shows at first. */
export function visibleFailuresOf({ is }: DeploymentRow): readonly string[] {
  return (is?.rollout?.former ?? [])
    .toSorted((a, b) => b.version - a.version)
    .slice(0, versionsFew - 1)
    .flatMap(({ cause }) => (cause === undefined ? [] : formatReason(cause)));
}

export function Versions({ row: { is, name: deployment, images }, details, nowMs, shown }: Props) {
  const propose = usePropose();
  if (is?.rollout === undefined) return null;
  const { rollout } = is;
  const cause = rollout.failure?.templateHash === is.templateHash ? rollout.failure.cause : undefined;
  const originOf = (version: number) => details?.versions.find((one) => one.version === version);
  const current = {
    ...rollout,
    images: images.join(", "),
    pins: is.pins,
    contents: originOf(rollout.version) && details?.contents,
    outcome: cause === undefined ? (currentStates[rollout.status] ?? "") : "failed",
    cause,
  };
  const versions = [current, ...rollout.former.toSorted((a, b) => b.version - a.version)];
  return (
    <section class="versions">
      <h2>Versions</h2>
      <Table heads={["Version", "Content", "Applied", "Rollback"]} items={versions} few={versionsFew}>
        {(one, at) => {
          const { author, commit, sameAs, release } = originOf(one.version) ?? {};
          const newer = versions
            .slice(0, at)
            .flatMap((other) => (other.cause === undefined ? [] : formatReason(other.cause)));
          const outcome =
            one.cause === undefined
              ? one.outcome
              : withoutRepeatedError(`${one.outcome}: ${formatReason(one.cause)}`, [...shown, ...newer]);
          const hasFailed = one.outcome === "failed";
          return (
            <tr key={one.version}>
              <th scope="row" class="number">
                {one.version}
              </th>
              <td>
                {sameAs !== undefined && `same as ${sameAs}: `}
                <Name text={one.contents ?? one.images} />{" "}
                {one.pins?.map(({ image, digest }) => (
                  <small key={image}>
                    <code title={sanitize(digest)}>{sanitize(shortDigest(digest))}</code>{" "}
                  </small>
                ))}
                <small class={one === current && cause !== undefined ? "bad" : undefined}>
                  {sanitize(outcome)}
                </small>
                {commit !== undefined && (
                  <small class="line">
                    commit <span title={sanitize(commit.id)}>{sanitize(formatCommit(commit))}</span>{" "}
                    {sanitize(commit.subject ?? "")}
                  </small>
                )}
                {release !== undefined && release.fields.length > 0 && (
                  <small class="line">
                    <Name text={`release ${release.number} changed ${shortList(release.fields, 6)}`} />
                  </small>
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
                        {hasFailed ? "Try again" : "Roll back"}
                        <span class="unseen">
                          {hasFailed ? " with" : " to"} version {one.version}
                        </span>
                      </button>
                    )}
              </td>
            </tr>
          );
        }}
      </Table>
      {details?.commitsNote !== undefined && details.versions.some(({ commit }) => commit === undefined) && (
        <p class="remark">{sentence(details.commitsNote)}</p>
      )}
    </section>
  );
}
