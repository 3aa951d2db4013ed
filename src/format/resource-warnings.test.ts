import { expect, test } from "bun:test";
import { details } from "./deployment-status.ts";
import { formatNodeWarning, formatNodeWarningLines } from "./resource-warnings.ts";

test("pruning is suggested only for a disk that can have images", () => {
  expect(formatNodeWarning("n1", { kind: "space" }).next).toContain("image prune");
  expect(formatNodeWarning("n1", { kind: "space", subject: "volumes" }).next).not.toContain("image prune");
});

test("the details of a deployment name each nearly full volume", () => {
  const common = {
    kind: "volume-nearly-full",
    resource: "space",
    replica: 0,
    nodeName: "n1",
    isNodeDisk: false,
    needs: "attention",
    helps: [],
  } as const;
  expect(details(["data", "wal"].map((volume) => ({ ...common, volume }))).map(({ what }) => what)).toEqual([
    "volume data is nearly full (replica 0 on n1)",
    "volume wal is nearly full (replica 0 on n1)",
  ]);
});

test("a conflict of the store config names secrets and configs, and the store to dismiss", () => {
  const warnings = [{ kind: "discarded-change", subject: "the store shop/config" }] as const;
  expect(formatNodeWarningLines({ name: "n1", warnings }).join()).toMatch(
    /secrets or configs of the namespace shop [^]*--dismiss-conflict shop\/config/,
  );
});
