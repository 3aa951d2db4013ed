import { expect, test } from "bun:test";
import { resourceOf } from "../../../../kubernetes/resources.ts";
import { defined } from "../../../../model/assert.ts";
import { columnsOf } from "./columns.ts";

test.each([
  ["InternalIP", "10.0.0.3", "10.0.0.3"],
  ["Hostname", "n3", "<none>"],
])("a node with only the %s %s has the internal IP %s", (type, address, shown) => {
  const column = columnsOf(defined(resourceOf("Node"), "Node")).find(({ name }) => name === "Internal-IP");
  const node = {
    apiVersion: "v1",
    kind: "Node",
    metadata: { name: "n3" },
    status: { addresses: [{ type, address }] },
  };
  expect(column?.cell(node, 0)).toBe(shown);
});
