/** The charter of a deployment, under the deployment's id. */
import { compareCharters, type Charter } from "../../../model/charter.ts";
import { charterSchema } from "../../../wire/nouns.ts";
import { compareText, type Kind } from "./kind.ts";

export const charter: Kind<Charter> = {
  schema: charterSchema,
  name: () => "",
  merge(a, b) {
    const order =
      compareCharters(a, b) ||
      compareText(text(a), text(b)) ||
      Number(a.declaration !== undefined) - Number(b.declaration !== undefined);
    return order >= 0 ? a : b;
  },
  text,
  fault: ({ deployment }, key) => (deployment === key ? undefined : "the charter is of another deployment"),
  isTombstone: ({ deleted }) => deleted,
  founding: ({ epoch, group }) => ({ epoch, lineage: group }),
};

/**
 * Independent of the order in which a decoder filled in the fields. Without what machines of an earlier release drop, and would for ever be
 * thought to lack: a charter of one version has but one declaration.
 */
function text({ declaration: _declaration, ancestry: _ancestry, ...rest }: Charter): string {
  return JSON.stringify(Object.entries(rest).sort(([a], [b]) => compareText(a, b)));
}
