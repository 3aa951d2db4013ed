/** The errors of a lab. Their messages are written for users. */
export type LabErrorInfo =
  | { readonly code: "exists"; readonly lab: string }
  | { readonly code: "no-lab"; readonly lab: string }
  | { readonly code: "no-machine"; readonly machine: string }
  | { readonly code: "machine-state"; readonly machine: string; readonly isOn: boolean }
  | { readonly code: "agent-state"; readonly machine: string; readonly isRunning: boolean }
  | { readonly code: "command-failed"; readonly command: string; readonly output: string }
  | { readonly code: "agent-failed"; readonly machine: string; readonly logTail: string }
  | { readonly code: "unsuitable"; readonly what: string }
  | { readonly code: "disturbed"; readonly machine: string }
  | { readonly code: "interrupted"; readonly what: string }
  | { readonly code: "timeout"; readonly what: string; readonly afterMs: number };

/** Thrown by all code that creates, breaks or inspects a lab. */
export class LabError extends Error {
  override readonly name = "LabError";
  readonly info: LabErrorInfo;
  /** A one-sentence hint on what the user should do. */
  readonly next: string | undefined;
  constructor(message: string, info: LabErrorInfo, options?: { next?: string; cause?: unknown }) {
    super(message, options);
    this.info = info;
    this.next = options?.next;
  }
}
