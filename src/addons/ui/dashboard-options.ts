/** The arguments that the command line passes to both dashboards. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { Problem } from "../../model/problems/problem.ts";

export interface DashboardOptions {
  readonly client: MusterClient;
  /** The namespace to show, or undefined for all that the caller may see. */
  readonly namespace: string | undefined;
  /** Adds `--host` or `--context` to the commands that a hint suggests. */
  readonly aimed: (advice: string) => string;
  /** Adds the cause of a connection failure, for example that the caller's access has expired. */
  readonly explained: (problem: Problem) => Problem;
}
