/** How applying fails other than by the agent's answer. */
import { CommandFailure } from "../client/failures.ts";

/** What only the caller can settle, by its options. */
export type Question =
  /** Are the declarations all of an application? `asApplication` says so; `application` is the first that they name. */
  | { readonly kind: "is-whole"; readonly application: string | undefined }
  /** May `holder`, which is left over, give its published port to the new deployment `name`? `prune` says so. */
  | { readonly kind: "may-give-way"; readonly name: string; readonly port: string; readonly holder: string }
  /** Variables or profiles are given: which Compose file are they for? */
  | { readonly kind: "which-compose-file" };

/** Each caller asks the question in its own terms: by a flag, a setting, a dialog. The message is for logs. */
export class OpenQuestion extends Error {
  override readonly name = "OpenQuestion";
  readonly question: Question;
  constructor(question: Question) {
    super(messageOf(question));
    this.question = question;
  }
}

function messageOf(question: Question): string {
  switch (question.kind) {
    case "is-whole":
      return "pruning deletes what is not declared, and the declarations may be only a part of the application";
    case "may-give-way":
      return `${question.name} was not created: port ${question.port} is that of ${question.holder}, which is not in the file any more`;
    case "which-compose-file":
      return "variables and profiles are for Compose files, and none is named";
  }
}

/** Of what the caller has handed in. */
export function unusable(message: string, next?: string): CommandFailure {
  return new CommandFailure({ code: "usage", message, ...(next === undefined ? {} : { next }) });
}
