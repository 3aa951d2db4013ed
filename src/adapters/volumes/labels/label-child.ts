/** The process `internal-label`. System calls on a mounted image can wait for its link, so the agent makes none. */
import * as v from "valibot";
import { errorMessage } from "../../../model/error-message.ts";
import { readLabels, writeLabels } from "./attribute.ts";

const labelSchema = v.object({ identity: v.string(), keys: v.array(v.string()) });
const requestSchema = v.union([
  v.object({ parent: v.string(), read: v.array(v.string()) }),
  v.object({ parent: v.string(), write: v.array(v.tuple([v.string(), labelSchema])) }),
]);
export const foundSchema = v.array(
  v.tuple([v.string(), v.object({ label: v.exactOptional(labelSchema), hasFiles: v.boolean() })]),
);

export async function labelMain(): Promise<number> {
  try {
    const request = v.parse(requestSchema, await Bun.stdin.json());
    const result = await ("read" in request
      ? readLabels(request.parent, request.read)
      : writeLabels(request.parent, request.write));
    await Bun.write(Bun.stdout, JSON.stringify(result));
    return 0;
  } catch (error) {
    await Bun.write(Bun.stderr, errorMessage(error));
    return 1;
  }
}
