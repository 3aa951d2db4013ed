/** The arguments that the command line passes to both dashboards. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { Problem } from "../../model/problem.ts";

export interface Asking {
  readonly client: MusterClient;
  /** Undefined: all that the caller may see. */
  readonly namespace: string | undefined;
  /** Gives `--host` or `--context` to the commands that a text advises. */
  readonly aimed: (advice: string) => string;
  /** Adds why a connection has failed, such as that the caller's access has ended. */
  readonly explained: (problem: Problem) => Problem;
}
