/** The result of one doctor check. */
import type { ProgramResult, MachineFacts } from "./machine-facts.ts";
import { distributionIds, installAdvice, type Need } from "./packages.ts";

/** `failed`: replicas cannot run properly here. `warning`: problems may occur later. */
export type FindingStatus = "ok" | "warning" | "failed";

export interface Finding {
  /** A stable identifier for scripts. */
  readonly check: string;
  readonly status: FindingStatus;
  readonly detail: string;
  /** The suggested fix. Omitted if the check passed. */
  readonly advice?: string;
}

export function ok(check: string, detail: string): Finding {
  return { check, status: "ok", detail };
}

export function failed(check: string, detail: string, advice: string): Finding {
  return { check, status: "failed", detail, advice };
}

export function warning(check: string, detail: string, advice: string): Finding {
  return { check, status: "warning", detail, advice };
}

export function install(facts: MachineFacts, ...needs: readonly Need[]): string {
  return installAdvice(distributionIds(facts.osRelease), needs);
}

/**
 * Returns the "Error:" line of a program's standard error, or else the last non-empty line. The last line
 * alone is not enough, because nft prints the error's position below the error line.
 */
export function causeOf({ stderr, exitCode }: ProgramResult): string {
  return (
    /\bError: (.+)/.exec(stderr)?.[1] ??
    stderr
      .split("\n")
      .map((line) => line.trim())
      .findLast((line) => line !== "" && !/^\^+$/.test(line)) ??
    `exit code ${exitCode}`
  );
}
