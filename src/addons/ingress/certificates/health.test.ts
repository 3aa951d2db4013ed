import { expect, test } from "bun:test";
import { readSites } from "../../../model/ingress/site.ts";
import type { Json } from "../../../model/deployment/programs.ts";
import { CertificateHealth, certificateGauges } from "./health.ts";
import { problemAfterMs } from "./notes.ts";
import { settingsOf } from "./parameters.ts";
import { dayMs, nothingServed, type Note, type Pair, type Served } from "./served.ts";

const host = "shop.muster.dev";
const sitesOf = (...items: Json[]) => readSites(items, [{ container: 80, protocol: "tcp" }]).sites;
const pair = (source: Pair["source"], days = 90): Pair => ({
  pem: "",
  source,
  notBeforeMs: 0,
  notAfterMs: days * dayMs,
});
const failing: Note = { message: "validation failed", isProblem: true };
const servedWith = (pairs: Record<string, Pair>, notes: Record<string, Note> = {}): Served => ({
  ...nothingServed,
  pairs: new Map(Object.entries(pairs)),
  notes: new Map(Object.entries(notes)),
});
const messages = (served: Served, day: number, sites = sitesOf(host)) =>
  new CertificateHealth(settingsOf({})).problems(served, sites, day * dayMs).map(({ message }) => message);

test.each<[string, Served, number]>([
  ["a first certificate request", servedWith({}, { [host]: { message: "it waits its turn" } }), 0],
  ["a certificate whose renewal has just become due", servedWith({ [host]: pair("ordered") }), 68],
  ["a six-day certificate", servedWith({ [host]: pair("ordered", 6) }), 4.5],
  [
    "an upload that replaces a failing certificate request",
    servedWith({ [host]: pair("own") }, { [host]: failing }),
    1,
  ],
  ["an expired certificate of a removed host", servedWith({ "old.muster.dev": pair("own") }), 100],
])("%s is not reported as a problem", (_name, served, day) => {
  expect(messages(served, day)).toEqual([]);
});

test.each<[string, Served, number]>([
  ["has no certificate: validation failed", servedWith({}, { [host]: failing }), 0],
  ["cannot be renewed: validation failed", servedWith({ [host]: pair("ordered") }, { [host]: failing }), 61],
  ["expires on 1970-04-01 00:00 UTC, and has not been renewed", servedWith({ [host]: pair("ordered") }), 76],
  ["uploaded certificate of shop.muster.dev expires", servedWith({ [host]: pair("own") }), 70],
  ["uploaded certificate of *.muster.dev expired", servedWith({ "*.muster.dev": pair("own") }), 91],
])("the problem's message contains: %s", (text, served, day) => {
  expect(messages(served, day)).toEqual([expect.stringContaining(text)]);
});

test("a host that no CA signs is a problem unless it serves plain HTTP", () => {
  const served = servedWith({}, { "nas.local": failing });
  expect(messages(served, 0, sitesOf("nas.local"))).toHaveLength(1);
  expect(messages(served, 0, sitesOf({ host: "nas.local", redirect: false }))).toEqual([]);
});

test("a store without quorum becomes a problem after a delay", () => {
  const health = new CertificateHealth(settingsOf({}));
  const broken = { ...nothingServed, fault: { code: "no-quorum", message: "no majority" } };
  const counts = [broken, broken, nothingServed, broken].map(
    (served, index) => health.problems(served, [], index * problemAfterMs).length,
  );
  expect(counts).toEqual([0, 1, 0, 0]);
});

test("each certificate in use has one set of gauges", () => {
  const served = servedWith({ "*.muster.dev": pair("own", 1), "old.example.org": pair("ordered") });
  const labels = { host: "*.muster.dev", source: "uploaded" };
  expect(certificateGauges(served, sitesOf(host, "blog.muster.dev"))).toEqual([
    { name: "certificate_expiry_timestamp_seconds", labels, value: 86_400 },
    { name: "certificate_start_timestamp_seconds", labels, value: 0 },
  ]);
});
