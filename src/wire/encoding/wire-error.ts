/**
 * Reasons for a codec failure.
 * - `malformed`: not MessagePack, or a type that is not permitted.
 * - `too-large`: over the size limit, so nothing was decoded.
 * - `mismatch`: well-formed, but does not match the schema.
 * - `unencodable`: the value cannot be encoded.
 */
export type WireErrorCode = "malformed" | "too-large" | "mismatch" | "unencodable";

/** Thrown by the codec. A driver that decodes a peer's message catches this error and drops the message. */
export class WireError extends Error {
  override readonly name = "WireError";
  readonly code: WireErrorCode;
  constructor(code: WireErrorCode, message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

/** Returns the field that a `mismatch` names. A peer's error arrives only as text, so the wording must not change. */
export function invalidFieldOf(message: string): string | undefined {
  return /message does not match its schema: (\S{1,200}): /.exec(message)?.[1];
}
