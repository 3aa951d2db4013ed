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
