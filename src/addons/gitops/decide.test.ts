import { expect, test } from "bun:test";
import type { DesiredDeployment } from "../../applying/compare.ts";
import { decide } from "./decide.ts";

const one = (
  name: string,
  has: DesiredDeployment["has"],
  more: Partial<DesiredDeployment> = {},
): DesiredDeployment => ({
  name,
  has,
  version: "v2",
  fields: [],
  after: [],
  newHostOwners: [],
  isDown: false,
  ...more,
});
const failedWeb = { name: "web", version: "v2", cause: "crashed" };

test("a deployment that differs is applied together with its dependencies", () => {
  const all = [
    one("db", "same"),
    one("job", "same", { after: ["db", "other/x"] }),
    one("web", "nothing", { after: ["job"] }),
    one("idle", "same"),
  ];
  expect(decide(all, [], false)).toMatchObject({
    differing: [{ name: "web" }],
    declared: ["web", "job", "db"],
  });
});

test.each(["nothing", "other-version", "unknown"] as const)(
  "a failure is remembered while the fleet's state is %s",
  (has) => {
    expect(decide([one("web", has)], [failedWeb], true)).toEqual({
      differing: [],
      declared: [],
      failed: [failedWeb],
      waiting: [],
    });
  },
);

test("a failure is cleared by a new version, or when a user applies the failed version again", () => {
  expect(decide([one("web", "other-version", { version: "v3" })], [failedWeb], true)).toMatchObject({
    declared: ["web"],
    failed: [],
  });
  expect(decide([one("web", "same")], [failedWeb], false).failed).toEqual([]);
});

test("updates wait for a failed job, but a deleted deployment is recreated without waiting", () => {
  const all = [
    one("worker", "other-version", { after: ["web"] }),
    one("web", "other-version", { after: ["job"] }),
    one("job", "same", { failure: "exited with 3" }),
    one("mail", "nothing", { after: ["job"] }),
  ];
  expect(decide(all, [], true)).toMatchObject({
    declared: ["mail"],
    waiting: ["web waits for job", "worker waits for web"],
  });
});

test("a held update is not drift, and an unresponsive deployment is skipped", () => {
  const all = [one("web", "held"), one("db", "unknown")];
  expect(decide(all, [], false)).toMatchObject({
    declared: [],
    waiting: [expect.stringContaining("db is not applied yet")],
  });
  expect(decide(all, [], true).declared).toEqual(["web"]);
});

test("a deployment that gives up a host is applied with the new owner, and waits until that one can serve", () => {
  const decided = (heir: DesiredDeployment) =>
    decide([one("old", "other-fields", { newHostOwners: ["web"] }), heir], [], false);
  expect(decided(one("web", "same")).declared).toEqual(["old", "web"]);
  expect(decided(one("web", "other-version", { isDown: true })).declared).toEqual(["old", "web"]);
  for (const heir of [
    one("web", "same", { isDown: true }),
    one("web", "other-version", { failure: "crashed" }),
  ])
    expect(decided(heir)).toMatchObject({
      declared: [],
      waiting: ["old keeps its host names until web runs"],
    });
});
