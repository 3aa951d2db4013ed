/** The list of an application's releases, and the dialog that confirms an undo. */
import { useState } from "preact/hooks";
import { formatAge } from "../../../../format/duration.ts";
import { formatOutcome } from "../../../../format/releases.ts";
import { formatName } from "../../../../format/volume-names.ts";
import type { UndoPlan } from "../../../../model/deployment/release.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { DashboardUser, Named, UndoTarget } from "../../page-messages.ts";
import {
  formatReleaseDetails,
  formatUndoAuthor,
  formatUndoTarget,
  noReleasesText,
  releasesEveryMs,
} from "../../state/release-texts.ts";
import { Confirm } from "../confirm.tsx";
import { callServer } from "../connection.ts";
import type { Live } from "../live.ts";
import { useAnnounce } from "../changes.tsx";
import { formatProblemSentences, sentence, withNotes } from "../sentences.ts";
import { Table } from "../table.tsx";
import { useAnswer } from "../use-answer.ts";
import { Name, ReadFailure, useWithTarget } from "../widgets.tsx";

export function Releases({ live, application }: { readonly live: Live; readonly application: Named }) {
  const [{ nowMs }, user] = [live.viewModel, live.onlooker];
  const [target, setTarget] = useState<UndoTarget>();
  const revision = `${Math.floor(nowMs / releasesEveryMs)} ${target === undefined}`;
  const { answer: releases, problem } = useAnswer("releases", application, revision);
  return (
    <>
      <section class="releases">
        <h2>Releases</h2>
        {releases?.length === 0 && <p class="muted">{noReleasesText}</p>}
        <Table heads={["Release", "Outcome", "Applied", "Undo"]} items={releases ?? []}>
          {(one, at) => (
            <tr key={one.number}>
              <th scope="row" class="number">
                {one.number}
              </th>
              <td>
                <div class={at === 0 && one.outcome === "failed" ? "bad" : undefined}>
                  {sanitize(formatOutcome(one))}
                </div>
                {formatReleaseDetails(one).map((text) => (
                  <small key={text}>
                    <Name text={text} />
                  </small>
                ))}
              </td>
              <td>
                <small title={new Date(one.atMs).toString()}>
                  {formatAge(nowMs - one.atMs)} ago{one.author !== undefined && ` by ${sanitize(one.author)}`}
                </small>
              </td>
              <td class="figure">
                {user.mayChange &&
                  (at > 0 || one.undoTo === undefined || ["incomplete", "failed"].includes(one.outcome)) && (
                    <button
                      type="button"
                      class="offer"
                      onClick={() => setTarget({ ...application, to: at === 0 ? undefined : one.number })}
                    >
                      {at > 0 ? `Return to ${one.number}` : one.undoTo === undefined ? "Undo" : "Repeat"}
                    </button>
                  )}
              </td>
            </tr>
          )}
        </Table>
        <ReadFailure problem={problem} />
      </section>
      {target !== undefined && (
        <UndoDialog target={target} user={user} onClose={() => setTarget(undefined)} />
      )}
    </>
  );
}

interface DialogProps {
  readonly target: UndoTarget;
  readonly user: DashboardUser;
  readonly onClose: () => void;
}

function UndoDialog({ target, user, onClose }: DialogProps) {
  const [failures, setFailures] = useState(0);
  const { answer, problem } = useAnswer("undoPreview", target, failures);
  const [announce, withTarget] = [useAnnounce(), useWithTarget()];
  const { plan, digest = "", revertWarning } = answer ?? {};
  async function send(): Promise<void> {
    const notes = await callServer("undo", { ...target, digest }).catch((error: unknown) => {
      setFailures(failures + 1);
      throw error;
    });
    announce(withNotes(`Returning ${plan && formatUndoTarget(plan)}.`, notes.map(withTarget)));
  }
  return (
    <Confirm
      title={plan === undefined ? `Undo a release of ${target.name}?` : `Return ${formatUndoTarget(plan)}?`}
      verb="Undo"
      isLoading={plan === undefined}
      send={problem === undefined && plan?.steps.length !== 0 ? send : undefined}
      onClose={onClose}
    >
      <div class="plan" role="status">
        {problem !== undefined ? (
          <p class="bad">{formatProblemSentences(problem)}</p>
        ) : plan === undefined ? (
          <p class="muted">Planning…</p>
        ) : (
          <>
            <PlanList title="Changes" items={plan.steps} />
            <PlanList title="Cannot be undone" items={plan.kept} />
            {revertWarning !== undefined && <p class="bad">{sentence(withTarget(revertWarning))}</p>}
            <p class="muted">
              {plan.steps.length === 0 ? "The undo has nothing to change." : sanitize(formatUndoAuthor(user))}
            </p>
          </>
        )}
      </div>
    </Confirm>
  );
}

function PlanList({ title, items }: { readonly title: string; readonly items: UndoPlan["steps" | "kept"] }) {
  if (items.length === 0) return null;
  return (
    <>
      <h3>{title}</h3>
      <ul>
        {items.map((one, at) => (
          <li key={at} class={"isBlocked" in one && one.isBlocked ? "bad" : undefined}>
            <b>{sanitize(formatName(one.name))}</b> <Name text={one.text} />
          </li>
        ))}
      </ul>
    </>
  );
}
