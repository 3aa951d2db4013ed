/**
 * Parses a user's PEM file into a key and certificate chain, normalized to the format that HAProxy accepts.
 */
import { createPrivateKey, X509Certificate, type KeyObject } from "node:crypto";
import { sanitize } from "../../model/sanitize.ts";
import { wildcardOver } from "../../model/ingress/owners.ts";

export interface ReadPair {
  /** The private key in PKCS#8, followed by the host's certificate and then each issuer's certificate. */
  readonly pem: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

export interface PairFault {
  readonly fault: string;
  readonly next?: string;
}

/**
 * Size limit of a key and its chain. A command to HAProxy's runtime API, including the key and the chain,
 * must fit into one 16 KiB buffer.
 */
const pairBytesMax = 15 * 1024;
const certificatesMax = 200;
const keyAndChainHint = "provide both the key and the chain: cat privkey.pem fullchain.pem";

/**
 * Returns the normalized key and chain, or a validation error. If `nowMs` is given, the certificate must be
 * valid at that time. With `acceptsCommonName`, a certificate without subjectAltName is valid for its CN.
 */
export function readPair(
  text: string,
  host: string,
  nowMs?: number,
  { acceptsCommonName = false } = {},
): ReadPair | PairFault {
  const namesOf = (one: X509Certificate): readonly string[] =>
    acceptsCommonName && !one.subjectAltName
      ? (/^cn=(.+)$/m.exec(`${one.subject}`.toLowerCase())?.slice(1) ?? [])
      : alternativeNamesOf(one);
  const parts = partsOf(text);
  if ("fault" in parts) return parts;
  const { keys, certificates } = parts;
  if (keys.length === 0) return { fault: "the input has no private key", next: keyAndChainHint };
  if (certificates.length === 0) return { fault: "the input has no certificate", next: keyAndChainHint };
  const keyOf = (one: X509Certificate) => keys.find((key) => one.checkPrivateKey(key));
  const matching = certificates.filter((one) => keyOf(one) !== undefined);
  const [leaf] = matching
    .filter((one) => [host, wildcardOver(host)].some((name) => namesOf(one).includes(name)))
    .toSorted((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  if (matching[0] === undefined)
    return {
      fault: "the key does not match any of the certificates",
      next: "provide the key that was used to request the certificate",
    };
  const key = leaf && keyOf(leaf);
  if (leaf === undefined || key === undefined) {
    const names = namesOf(matching[0]);
    if (names.length === 0)
      return {
        fault: "the certificate has no subjectAltName, which browsers require",
        next: `create it with -addext subjectAltName=DNS:${host}`,
      };
    const more = names.length > 5 ? ` and ${names.length - 5} more` : "";
    return {
      fault: `the certificate is for ${sanitize(names.slice(0, 5).join(", "))}${more}, not for ${host}`,
    };
  }
  const weakness = weaknessOf(key);
  if (weakness !== undefined)
    return { fault: weakness, next: "use RSA with 2048 bits or more, or EC with P-256 or P-384" };
  const [notBeforeMs, notAfterMs] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)];
  if (nowMs !== undefined && notAfterMs <= nowMs)
    return { fault: `the certificate expired on ${formatUtcTime(notAfterMs)}` };
  // Allow five minutes of clock skew on the machine that issued the certificate.
  if (nowMs !== undefined && notBeforeMs > nowMs + 300_000)
    return { fault: `the certificate is not valid before ${formatUtcTime(notBeforeMs)}` };
  const chain = new Set([leaf]);
  for (const last of chain) {
    const issuer =
      last.subject === last.issuer
        ? undefined
        : certificates.find((one) => !chain.has(one) && isIssuer(one, last));
    if (issuer !== undefined) chain.add(issuer);
  }
  const pem = [key.export({ type: "pkcs8", format: "pem" }), ...chain]
    .map((one) => `${String(one).trim()}\n`)
    .join("");
  if (pem.length > pairBytesMax)
    return {
      fault: `the key and chain are larger than ${pairBytesMax / 1024} KiB`,
      next: "omit the root certificate",
    };
  return { pem, notBeforeMs, notAfterMs };
}

/** Returns whether the chain has only the host's certificate, and that certificate is not self-signed. */
export function lacksIssuer({ pem }: ReadPair): boolean {
  const [leaf = "", ...issuers] = pem.split(/(?=-----BEGIN CERTIFICATE)/).slice(1);
  const { subject, issuer } = new X509Certificate(leaf);
  return issuers.length === 0 && subject !== issuer;
}

function isIssuer(issuer: X509Certificate, of: X509Certificate): boolean {
  return issuer.subject === of.issuer && of.verify(issuer.publicKey);
}

function alternativeNamesOf({ subjectAltName = "" }: X509Certificate): readonly string[] {
  return subjectAltName
    .split(", ")
    .flatMap((one) => (one.startsWith("DNS:") ? one.slice(4).toLowerCase() : []));
}

function weaknessOf({
  asymmetricKeyType: type,
  asymmetricKeyDetails: details,
}: KeyObject): string | undefined {
  const { modulusLength = 0, namedCurve = "" } = details ?? {};
  if (type === "rsa") return modulusLength >= 2048 ? undefined : `the key has only ${modulusLength} bits`;
  return /^(prime256v1|secp384r1|secp521r1)$/.test(namedCurve)
    ? undefined
    : `browsers do not accept keys of type ${namedCurve || type}`;
}

function partsOf(
  text: string,
): { readonly keys: KeyObject[]; readonly certificates: X509Certificate[] } | PairFault {
  const blocks = text.split("-----BEGIN ").slice(1);
  if (blocks.length === 0)
    return {
      fault: text.trim() === "" ? "the input is empty" : "the input is not PEM",
      next: `${keyAndChainHint}; openssl pkcs12 -nodes -in FILE converts a .pfx or .p12`,
    };
  if (blocks.length > certificatesMax)
    return {
      fault: `the input has more than ${certificatesMax} keys and certificates`,
      next: keyAndChainHint,
    };
  const parts = { keys: [] as KeyObject[], certificates: [] as X509Certificate[] };
  for (const [index, block] of blocks.entries()) {
    const [, label = ""] = /^([A-Z\d ]{1,40})-----/.exec(block) ?? [];
    const end = block.indexOf(`-----END ${label}-----`);
    const damaged = { fault: `PEM block ${index + 1}${label && ` (${label})`} is corrupt or truncated` };
    if (end < 0) return damaged;
    const body = block.slice(label.length + 5, end);
    if (label === "ENCRYPTED PRIVATE KEY" || body.includes("Proc-Type:"))
      return {
        fault: "the key is encrypted",
        next: "openssl pkey -in FILE prints it without its passphrase",
      };
    const lines = body.replace(/\s/g, "").replace(/.{64}(?=.)/g, "$&\n");
    const clean = `-----BEGIN ${label}-----\n${lines}\n-----END ${label}-----\n`;
    try {
      if (label === "CERTIFICATE") parts.certificates.push(new X509Certificate(clean));
      else if (label.endsWith("PRIVATE KEY")) parts.keys.push(createPrivateKey(clean));
    } catch {
      return damaged;
    }
  }
  return parts;
}

/** Formats a time as `2027-01-31 14:05 UTC`. */
export function formatUtcTime(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 16).replace("T", " ")} UTC`;
}
