/**
 * Completion of a bootstrap that the bootstrap node never confirmed, because that node died or gave up. The
 * voters keep their initial state, and elect a leader once a majority is up. The user may have seen either
 * success or failure, and another cohort may have been created for the deployment since. The elected leader
 * therefore performs the last bootstrap steps itself: it queries the directory nodes, and acknowledges
 * nothing until they respond.
 */
import { bootstrapDefaults } from "../../core/bootstrap/protocol.ts";
import { obstacleIn } from "../../core/bootstrap/witnesses.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import { BootstrapDriver } from "./bootstrap-driver.ts";
import { unwitnessedProblem } from "./bootstrap-messages.ts";
import { reportLostCreation } from "./discarded-changes.ts";
import type { ProposingPorts } from "./propose.ts";
import { discardedSpecFields } from "./recovery-messages.ts";

export interface LateBootstrapPorts extends ProposingPorts {
  readonly membership: Pick<Membership, "isSettled" | "newcomer">;
}

/**
 * Resolves to true, and publishes the cohort's record, if no other cohort of the deployment takes
 * precedence. Otherwise cancels this cohort and resolves to false. Also resolves to false if this node loses
 * leadership first. Never rejects.
 */
export async function settleBootstrap(ports: LateBootstrapPorts, member: CohortMember): Promise<boolean> {
  const { record, state } = member;
  return new Promise((resolve) => {
    const driver = new BootstrapDriver(ports, {
      isFleetKnown: () => ports.membership.isSettled,
      isOver: () => !member.isLeader,
      witnessed: (result) => {
        if (state === undefined || record.ancestry !== undefined) return;
        const obstacle = obstacleIn(result, bootstrapDefaults.witnesses);
        member.witnessProblem =
          obstacle?.kind === "unwitnessed"
            ? unwitnessedProblem(state.spec, obstacle.silent, driver.witnesses, "cannot be changed yet")
            : undefined;
      },
      runEffect: async ({ kind }) => {
        // The bootstrap node may have acknowledged the creation just before it died.
        if (kind === "refuse" && state !== undefined && record.ancestry === undefined) {
          ports.logger.warn(
            "conflict: a deployment was created twice, and the spec of this interrupted creation has been discarded",
            { logCode: "discarded-creation", ...discardedSpecFields(state.spec) },
          );
          reportLostCreation(ports, state);
        } else if (kind === "refuse")
          ports.logger.info(
            "discarding a cohort whose recovery was interrupted: another cohort of the deployment takes precedence",
            {
              group: record.group,
            },
          );
        if (kind === "accept" || kind === "refuse") resolve(kind === "accept");
      },
      failed: () => resolve(false),
    });
    driver.feed({ kind: "elected", record, isExclusive: state?.spec.guarantee === "exclusive" });
  });
}
