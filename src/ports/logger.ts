/**
 * Structured logging. Messages are constant strings, and variable data goes into fields. Never log secrets.
 */
export type LogFields = Readonly<Record<string, string | number | boolean | undefined>> & {
  readonly logCode?: LogCode;
};

/** Identifies a line that programs look for, so that its message can be reworded. */
export type LogCode =
  | "internal-error"
  | "message-rejected"
  | "discarded-by-conflict"
  | "discarded-by-deletion"
  | "discarded-creation"
  | "conflict-warning"
  | "copy-resynced"
  | "overwritten-removed";

/**
 * The levels are:
 * - `error`: an operator must act.
 * - `warn`: the agent is degraded and is retrying.
 * - `info`: a life-cycle change, logged once.
 * - `debug`: details, up to one line per message.
 */
export interface Logger {
  error(message: string, fields?: LogFields): void;
  warn(message: string, fields?: LogFields): void;
  info(message: string, fields?: LogFields): void;
  debug(message: string, fields?: LogFields): void;
  /** Returns a logger that adds `fields` to every line. */
  child(fields: LogFields): Logger;
}
