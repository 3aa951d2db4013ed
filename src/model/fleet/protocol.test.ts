import { afterEach, expect, test } from "bun:test";
import { singleContainer } from "../deployment/template.ts";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { jobDefaults } from "../jobs/job.ts";
import {
  additions,
  isBehind,
  isOutdated,
  oldestProtocol,
  protocolOfChange,
  protocolOfReplica,
  protocolOfSpec,
  protocolVersions,
  type Addition,
} from "./protocol.ts";

const nextVersion = protocolVersions[1] + 1;
const plain = { namespace: "shop", name: "web", replicas: 1, template: singleContainer({ image: "web" }) };
const full: DeploymentSpec = {
  ...plain,
  private: true,
  guarantee: "exclusive",
  job: { ...jobDefaults, paused: true },
  template: { ...plain.template, hostname: "web" },
};

const { length } = additions;
afterEach(() => void additions.splice(length));

test("every addition has a version that this release supports and its oldest peer lacks", () => {
  expect(additions.filter(({ since }) => since <= oldestProtocol || since >= nextVersion)).toEqual([]);
});

test.each<[field: string, feature: Omit<Addition, "since">, ofReplica: number]>([
  ["hostname", { template: ({ hostname }) => hostname !== undefined }, nextVersion],
  ["paused", { job: ({ paused }) => paused === true }, nextVersion],
  ["guarantee", { spec: ({ guarantee }) => guarantee !== undefined }, nextVersion],
  // The node of a replica never reads `private`.
  ["private", { spec: (spec) => spec.private === true }, oldestProtocol],
])("a new field %s raises the version of only the specs that use it", (_field, feature, ofReplica) => {
  additions.push({ ...feature, since: nextVersion });
  expect([plain, full].map(protocolOfSpec)).toEqual([oldestProtocol, nextVersion]);
  expect([plain, full].map(protocolOfReplica)).toEqual([oldestProtocol, ofReplica]);
  expect(protocolOfChange({ kind: "declare", spec: full })).toBe(nextVersion);
});

test("a new kind of change raises the version of only that kind", () => {
  additions.push({ since: nextVersion, change: ({ kind }) => kind === "pause" });
  expect([{ kind: "resume" }, { kind: "pause" }].map(protocolOfChange)).toEqual([
    oldestProtocol,
    nextVersion,
  ]);
});

test("an outdated machine does not hold back new features", () => {
  const versions = [oldestProtocol - 1, oldestProtocol, nextVersion];
  expect(versions.map(isOutdated)).toEqual([true, false, false]);
  expect(versions.map((protocol) => isBehind(protocol, nextVersion))).toEqual([false, true, false]);
});
