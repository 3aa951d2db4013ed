/** The request to verify a deployment's history. */
import type { DeploymentKey } from "../../../api/deployments.ts";
import type { Checkpoint } from "../../../model/history/chain.ts";
import type { Verification } from "../../../model/history/verification.ts";
import { ok, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { HistoryPorts } from "../../cohorts/history/history-stream.ts";
import { verifyHistory } from "../../cohorts/history/verify-history.ts";
import type { WitnessPorts } from "../../bootstrap/witnesses.ts";
import { liveRecord, type LookUpPorts } from "./look-up.ts";

export async function verifyEvents(
  ports: LookUpPorts & WitnessPorts & Pick<HistoryPorts, "peers" | "view" | "discovery">,
  key: DeploymentKey,
  against?: Checkpoint,
): Promise<Outcome<Verification, Problem>> {
  const living = await liveRecord(ports, key);
  return living.ok ? ok(await verifyHistory(ports, living.value, against)) : living;
}
