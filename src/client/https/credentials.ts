/** Reads the API token and the trusted certificate authorities for HTTPS from the environment. */
import { readFileSync } from "node:fs";
import { createSecureContext, getCACertificates, type SecureContext } from "node:tls";
import { errorMessage } from "../../model/error-message.ts";
import { tokenBytes, tokenPattern, tokenPrefix } from "../../model/permissions/token.ts";
import { readText } from "../../manifest/yaml/decoding.ts";
import { CommandFailure } from "../failures.ts";

type Env = Readonly<Record<string, string | undefined>>;

export const newTokenHint =
  "an operator can create one: muster access add NAME --role ROLE -n NAMESPACE --token --expires 90d";

/**
 * Returns `$MUSTER_TOKEN`, or throws CommandFailure. Messages never quote the variable's value, because the
 * value may be an unrelated secret.
 */
export function tokenIn(env: Env, url: string, note: (line: string) => void): string {
  const given = env["MUSTER_TOKEN"];
  const token = given?.trim() ?? "";
  if (!tokenPattern.test(token))
    throw new CommandFailure({
      code: "usage",
      message: `${url} requires a token, and $MUSTER_TOKEN ${given === undefined ? "is not set" : faultOf(token)}`,
      next: `set $MUSTER_TOKEN to the token and nothing else; ${newTokenHint}`,
    });
  if (token !== given)
    note("note: ignoring whitespace around the token in $MUSTER_TOKEN; store the token without it");
  return token;
}

function faultOf(text: string): string {
  if (text === "") return "is empty";
  const digits = 2 * tokenBytes;
  if (text.startsWith(tokenPrefix) && /^\w*$/.test(text) && text.length !== tokenPrefix.length + digits)
    return `has ${text.length} characters instead of ${tokenPrefix.length + digits}`;
  return text.split(/\W+/).some((word) => tokenPattern.test(word))
    ? "contains extra text around the token, such as quotes, the word Bearer or a second line"
    : `contains no token: a token is ${tokenPrefix} followed by ${digits} hex digits`;
}

export function trustIn(env: Env): SecureContext {
  return createSecureContext({ ca: trustedAuthorities(env) });
}

/**
 * Returns the trusted CAs. As in OpenSSL and Node.js, `SSL_CERT_FILE` replaces the default CAs and
 * `NODE_EXTRA_CA_CERTS` adds to them.
 */
export function trustedAuthorities(env: Env): string[] {
  const usual = authoritiesIn(env, "SSL_CERT_FILE") ?? [
    ...getCACertificates("bundled"),
    ...getCACertificates("system"),
  ];
  return [...new Set([...usual, ...(authoritiesIn(env, "NODE_EXTRA_CA_CERTS") ?? [])])];
}

function authoritiesIn(env: Env, variable: string): readonly string[] | undefined {
  const path = env[variable] ?? "";
  if (path === "") return undefined;
  const unusable = (why: string): Error =>
    new CommandFailure({
      code: "usage",
      message: `$${variable} names ${path}, which ${why}`,
      next: `set $${variable} to the path of a PEM file with certificates, or unset the variable`,
    });
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    throw unusable(`cannot be read: ${errorMessage(error)}`);
  }
  const found = readText(bytes).text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (found === null) throw unusable("has no certificate");
  return found;
}
