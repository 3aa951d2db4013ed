/**
 * Tells when the locks of an add-on's interrupted runs may be removed.
 *
 * restic cannot remove a single lock. But `restic unlock` removes each lock that has the caller's host name and no
 * process, so all containers of one add-on, and no others, have the same host name. A container ends by itself without
 * heartbeats from its controller. A run on an unreachable node has therefore ended a fixed time after its last heartbeat.
 */
import { createHash } from "node:crypto";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Instance } from "../../addon.ts";

export const heartbeatMs = 4_000;
export const leaseSeconds = 20;
/** The lease, and the time for which a silent connection between two agents can still deliver a heartbeat. */
export const endedAfterMs = leaseSeconds * 1_000 + 25_000;

/**
 * Ends with its input, or after `$0` seconds without a line. `restic unlock` sends SIGHUP to the process ID in a lock,
 * which may belong to this script.
 */
export const leaseScript =
  'trap exit USR1; trap "" HUP; while :; do (sleep "$0" && kill -USR1 $$) & read -r line || exit; kill $!; wait $!; done 2>/dev/null';

/** The containers of one controller, which holds the add-on's lock. */
export class OwnRuns {
  readonly hostname: string;
  /** A lost run may have left a lock, which would also stop the other users of the repository. */
  mayHaveLeftLock = false;
  readonly #now: () => number;
  #active = 0;
  /** When the last run was lost. The previous controller may have lost one just before this one began. */
  #lostAtMs: number;

  /** The lineage sets the add-on apart from one of the same name in another fleet. `now` is a monotonic clock. */
  constructor(self: Instance, lineage: string, now = (): number => performance.now()) {
    const digest = createHash("sha256").update(`${deploymentName(self)} ${lineage}`);
    this.hostname = `muster-${digest.digest("hex").slice(0, 16)}`;
    this.#now = now;
    this.#lostAtMs = now();
  }

  begin(): void {
    this.#active++;
  }

  /** Call this after the last heartbeat. A run is lost unless each of its commands has reported an exit code. */
  end({ isLost }: { readonly isLost: boolean }): void {
    this.#active--;
    if (!isLost) return;
    this.#lostAtMs = this.#now();
    this.mayHaveLeftLock = true;
  }

  haveLostRunsEnded(): boolean {
    return this.#now() - this.#lostAtMs >= endedAfterMs;
  }

  /** Returns true if no container of the add-on, except the caller's, can still be running restic. */
  isAlone(): boolean {
    return this.#active === 1 && this.haveLostRunsEnded();
  }
}
