import { expect, test } from "bun:test";
import * as fc from "fast-check";
import type { Json } from "../deployment/programs.ts";
import { siteValues } from "./site-values.ts";
import { formatSiteError, placeOfSite, readSites } from "./site.ts";

const read = (...items: readonly Json[]) => readSites(items, [{ container: 80, protocol: "tcp" }]);
const places = (...items: readonly Json[]) =>
  read(...items).sites.map((site) => `${site.kind} ${placeOfSite(site)}`);
const auth = { service: "sso/proxy", port: 4180 };
const hash = `$2y$05$${"a".repeat(53)}`;

test("a bare host name gets the defaults", () => {
  expect(read("a.org").sites).toEqual([
    {
      kind: "web",
      host: "a.org",
      path: "/",
      prefix: "/",
      port: 80,
      protocol: "http",
      timeoutMs: 60_000,
      redirect: true,
      stripPath: false,
      sticky: false,
      addresses: [],
      users: [],
      headers: [],
      requestHeaders: [],
    },
  ]);
});

test("host names are normalized", () => {
  expect(places(" Shop.Example.ORG.", "Bücher.de/api/", "*.a.org/x*")).toEqual([
    "web shop.example.org/",
    "web xn--bcher-kva.de/api/",
    "web *.a.org/x",
  ]);
});

test("every field is parsed to its value", () => {
  const web = {
    host: "a.org",
    maxBody: "10Mi",
    timeout: "1m30s",
    rateLimit: "600/5m",
    users: [`ann:${hash}`],
    addresses: ["2001:DB8:0::/32", "192.0.2.7"],
    headers: { "X-XSS-Protection": 0 },
    auth: { ...auth, headers: "Remote-User", signIn: "https://sso.a.org/start?a=%20" },
  };
  const tls = { host: "a.org", protocol: "tls", listen: 993, port: 1993, proxyProtocol: true };
  expect(read(web, tls, { host: "www.a.org", redirectTo: "A.org/" }).sites).toMatchObject([
    {
      maxBodyBytes: 10_485_760,
      timeoutMs: 90_000,
      rateLimit: { requests: 600, periodMs: 300_000 },
      users: [{ name: "ann", hash }],
      addresses: ["2001:db8::/32", "192.0.2.7"],
      headers: [{ name: "X-XSS-Protection", value: "0" }],
      auth: { ...auth, path: "/", headers: ["Remote-User"], signIn: "https://sso.a.org/start?a=%20" },
    },
    { kind: "tls", listen: 993, port: 1993, proxyProtocol: "v2" },
    { kind: "redirect", to: "https://a.org" },
  ]);
});

test.each<[Json, string]>([
  ["https://a.org/x", "omit the scheme"],
  ["a.org:8080", "has a port"],
  ["192.0.2.1", "is an IP address"],
  ["a.*.org", "whole first label"],
  ["a.org/../x", "is not a valid path"],
  [{ host: "a.org", users: [] }, "is empty"],
  [{ host: "a.org", users: ["ann:$apr1$abc$0123456789012345678901"] }, "apr1"],
  [{ host: "a.org", users: [`ann:${hash.replace("05", "14")}`] }, "takes too long"],
  [{ host: "a.org", addresses: ["010.0.0.1"] }, "expected an address"],
  [{ host: "a.org", headers: { "Content-Length": 1 } }, "controls the connection"],
  [{ host: "a.org", redirectTo: "a.org" }, "endless loop"],
  [{ host: "a.org", protocol: "tls", users: [`ann:${hash}`] }, "sees no requests"],
  [{ host: "a.org", protocol: "tls", auth }, "sees no requests"],
  [{ host: "a.org", redirectTo: "b.org", auth }, "cannot be combined with redirectTo"],
  [{ host: "a.org", auth: null }, "expected a map with the fields service"],
  [{ host: "a.org", auth: { ...auth, service: "http://proxy" } }, "not a URL"],
  [{ host: "a.org", auth: { service: "proxy" } }, "port: expected a port"],
  [{ host: "a.org", auth: { ...auth, path: "/a b" } }, "path: expected a path"],
  [{ host: "a.org", auth: { ...auth, headers: ["Content_Length"] } }, "controls the connection"],
  [{ host: "a.org", auth: { ...auth, signIn: "//b.org" } }, "signIn: expected a URL"],
  [{ host: "a.org", auth: { ...auth, signIn: "/start?rd=/" } }, "the ingress adds it"],
  [{ host: "a.org", listen: 993 }, "only for protocol: tls"],
])("%j is refused", (item, words) => {
  expect(read(item).faults.map(formatSiteError).join()).toContain(words);
});

test("a port is required unless the deployment has exactly one", () => {
  expect(readSites(["a.org"], []).faults[0]?.message).toContain("needs a port");
});

test("an invalid item blocks its path, or its whole host if the path is invalid", () => {
  expect(places("a.org", { host: "a.org", path: "/admin", users: ["ann:plain"] })).toEqual([
    "web a.org/",
    "closed a.org/admin/",
  ]);
  expect(places("a.org/x", "b.org", { host: "a.org", path: "admin" })).toEqual([
    "web b.org/",
    "closed a.org/",
  ]);
  expect(places("a.org", { host: "a.org", users: [`ann:${hash}`] })).toEqual(["closed a.org/"]);
  expect(JSON.stringify(read({ host: "a.org", users: ["ann:plain", "plain"] }))).not.toContain("plain");
});

test("no parsed value contains a character that is special in the proxy's configuration", async () => {
  const pieces = fc.constantFrom(
    "a.org",
    "/",
    "/a",
    "*",
    " ",
    "\n",
    "\r",
    '"',
    "'",
    "\\",
    "#",
    "%",
    "$",
    ";",
    "{",
    ",",
    "(",
    "\0",
    "é",
    "＃",
    "1",
    "::1",
    `ann:${hash}`,
    "https://",
  );
  const text = fc.array(pieces, { maxLength: 4 }).map((parts) => parts.join(""));
  const value = fc.oneof(
    text,
    fc.array(text, { maxLength: 2 }),
    fc.dictionary(fc.oneof(text, fc.constant("A")), text, { maxKeys: 1 }),
  );
  const check = fc.property(fc.constantFrom(...Object.keys(siteValues)), value, (field, given) => {
    JSON.stringify(read({ host: "b.org", [field]: given }).sites, (key, member: unknown) => {
      const alphabet = key === "value" ? /^[ -[\]-~]*$/ : key === "hash" ? /^[\w$./=]+$/ : /^[\w.~@+*:/-]+$/;
      if (typeof member === "string" && key !== "why") expect(member).toMatch(alphabet);
      return member;
    });
  });
  await fc.assert(check, { numRuns: 5000 });
});
