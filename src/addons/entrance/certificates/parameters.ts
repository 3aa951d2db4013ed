/** The parameters of `muster add entrance` that concern certificates. docs/guides/certificates.md is their manual. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { Declaring, Parameter, Values } from "../../shipped.ts";

export interface Settings {
  /** The URL of its directory. */
  readonly authority: string;
  /** The roots of a private authority's own HTTPS. */
  readonly authorityCa: string | undefined;
  readonly mail: string | undefined;
  readonly binding: { readonly kid: string; readonly hmacKey: string } | undefined;
  readonly hook: string | undefined;
  readonly resolver: string | undefined;
}

const authorities = new Map([
  ["letsencrypt", "https://acme-v02.api.letsencrypt.org/directory"],
  ["staging", "https://acme-staging-v02.api.letsencrypt.org/directory"],
]);

const directoryOf = (text: string): string => authorities.get(text.trim().toLowerCase()) ?? text.trim();
const unless = (isRight: boolean, expected: string) => (isRight ? undefined : `expected ${expected}`);

function rootsIn(text: string): string | undefined {
  try {
    const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
    return blocks?.map((block) => new X509Certificate(block).toString()).join("");
  } catch {
    return undefined;
  }
}

function isServer(text: string): boolean {
  const [, bracketed, plain, port = "53"] = /^(?:\[(.+)\]|([\d.]+)):(\d{1,5})$/.exec(text) ?? [];
  return isIP(bracketed ?? plain ?? text) !== 0 && Number(port) >= 1 && Number(port) <= 65_535;
}

export const certificateParameters: readonly Parameter[] = [
  {
    name: "mail",
    help: "the address at which the certificate authority may write to you",
    fault: (text) =>
      unless(
        /^[\w.+'=-]+@[a-z\d-]+(\.[a-z\d-]+)+$/i.test(text.trim()),
        "one address, such as ann@example.org",
      ),
  },
  {
    name: "authority",
    help: "letsencrypt, staging, or the URL of an ACME directory; you agree to its terms",
    default: "letsencrypt",
    fault(text) {
      const url = URL.parse(directoryOf(text));
      const isRight = url?.protocol === "https:" && url.username === "" && url.password === "";
      return unless(isRight, "letsencrypt, staging, or the https:// URL of an ACME directory");
    },
  },
  {
    name: "authority-ca",
    help: "the root certificate of a private authority's own HTTPS, as @FILE",
    fault: (text) =>
      text.includes("PRIVATE KEY")
        ? "expected certificates alone, but it has a private key"
        : unless(rootsIn(text) !== undefined, "certificates in PEM, such as authority-ca=@root.pem"),
  },
  {
    name: "authority-account",
    help: "KEY-ID:HMAC-KEY, for an authority that wants an external account binding",
    secret: true,
    fault: (text) =>
      unless(/^[!-~]+:[\w+/-]{16,}=*$/.test(text.trim()), "KEY-ID:HMAC-KEY, the key in base64"),
  },
  {
    name: "dns-hook",
    help: "for wildcards and unreachable names: a URL that sets TXT records as lego's httpreq asks, with USER:PASSWORD@ if needed",
    secret: true,
    fault: (text) =>
      unless(
        /^https?:$/.test(URL.parse(text.trim())?.protocol ?? ""),
        "a URL such as https://USER:PASSWORD@dns.example.org/acme",
      ),
  },
  {
    name: "resolver",
    help: "the DNS server that is asked where names lead, in place of the machine's",
    fault: (text) => unless(isServer(text.trim()), "an address such as 192.0.2.53 or 192.0.2.53:5353"),
  },
];

/** For `Shipped.fault`. */
export function certificateFault({ values }: Pick<Declaring, "values">): string | undefined {
  const isPublic = [...authorities.values()].includes(settingsOf(values).authority);
  return isPublic && values["authority-ca"] !== undefined
    ? "authority-ca is for a private authority: give its URL as authority, or take it back with authority-ca="
    : undefined;
}

export function settingsOf(values: Values): Settings {
  const [, kid, hmacKey] = /^(.+):(.+)$/.exec(values["authority-account"]?.trim() ?? "") ?? [];
  return {
    authority: directoryOf(values["authority"] ?? "letsencrypt"),
    authorityCa: rootsIn(values["authority-ca"] ?? ""),
    mail: values["mail"]?.trim(),
    binding: kid === undefined || hmacKey === undefined ? undefined : { kid, hmacKey },
    hook: values["dns-hook"]?.trim(),
    resolver: values["resolver"]?.trim(),
  };
}
