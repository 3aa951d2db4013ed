/**
 * A worker sends all response headers to the server in one header, because the shim keeps only the last value
 * of a repeated header such as Set-Cookie.
 */

export const packedHeader = "packed-headers";

export function packHeaders(entries: readonly (readonly [string, Uint8Array])[]): Uint8Array {
  const texts = entries.map(([name, value]) => [name, Buffer.from(value).toString("latin1")]);
  return Buffer.from(Buffer.from(JSON.stringify(texts)).toString("base64"));
}

export function unpackHeaders(packed: string): readonly (readonly [string, string])[] {
  return JSON.parse(Buffer.from(packed, "base64").toString());
}
