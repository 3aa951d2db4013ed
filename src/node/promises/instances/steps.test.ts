import { expect, test } from "bun:test";
import { FabricError } from "../../../ports/fabric.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import { failureOf } from "./steps.ts";

test("the same failure on two nodes produces the same message", () => {
  const containers = ["b1-0-main", "c2-0-main"];
  const detail = "there is no /data here";
  const ofRuntime = containers.map((id) =>
    failureOf(new RuntimeError(`create ${id}: ${detail}`, { code: "failed", id, detail })),
  );
  expect(ofRuntime.map(({ message }) => message)).toEqual([detail, detail]);

  const ofFabric = containers.map((id) =>
    failureOf(new FabricError(`attach ${id}: no room`, { code: "failed", detail: "no room" })),
  );
  expect(ofFabric.map(({ message }) => message)).toEqual(["no room", "no room"]);
  const unfit = new FabricError("prepare the network of this node: no nft", {
    code: "unavailable",
    detail: "no nft",
  });
  expect(failureOf(unfit).message).toBe("prepare the network of this node: no nft");
});
