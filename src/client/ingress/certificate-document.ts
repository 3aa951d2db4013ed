/** The documents that the `certificate` field of a host refers to. */
import { createHash } from "node:crypto";
import * as v from "valibot";

const encoded = v.optional(v.string(), "");
const secretSchema = v.object({ data: v.object({ "tls.key": encoded, "tls.crt": encoded }) });
const recordSchema = v.pipe(v.string(), v.parseJson(), v.object({ object: v.unknown() }));

/** Returns the key and the chain of a Kubernetes Secret. */
export function pemOfSecret(secret: unknown): string {
  const parsed = v.safeParse(secretSchema, secret);
  const parts = parsed.success ? [parsed.output.data["tls.key"], parsed.output.data["tls.crt"]] : [];
  return parts.map((part) => Buffer.from(part, "base64").toString()).join("");
}

/** A document holds either PEM text or a stored Secret. */
export function pemOfDocument(content: string): string {
  const record = v.safeParse(recordSchema, content);
  return record.success ? pemOfSecret(record.output.object) : content;
}

export function digestOfPem(pem: string): string {
  return createHash("sha256").update(pem).digest("hex").slice(0, 32);
}
