/** Client-side errors of `apply`. */
import { CommandFailure } from "../client/failures.ts";
import { omitUndefined } from "../model/omit-undefined.ts";

/** A decision that the caller must make by passing an option. */
export type Question =
  /**
   * Do the declarations define a complete application? The caller confirms this with `asApplication`.
   * `application` is the first application that the declarations name.
   */
  | { readonly kind: "is-whole"; readonly application: string | undefined }
  /**
   * May `holder`, which the files no longer declare, be deleted to free its published port for the new
   * deployment `name`? The caller confirms this with the option `prune`.
   */
  | { readonly kind: "may-give-way"; readonly name: string; readonly port: string; readonly holder: string }
  /** Variables or profiles were given, but no Compose file. */
  | { readonly kind: "which-compose-file" };

/**
 * Thrown when the caller must make a decision. Each caller presents the question in its own way, such as a
 * flag, setting or dialog. The message is for logs.
 */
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
      return "cannot prune: the declarations may cover only part of the application, and everything else would be deleted";
    case "may-give-way":
      return `${question.name} was not created: port ${question.port} is used by ${question.holder}, which is not in the file any more`;
    case "which-compose-file":
      return "env files and profiles apply only to Compose files, but no Compose file was given";
  }
}

/** Returns a usage error for invalid input from the caller. */
export function usageFailure(message: string, next?: string): CommandFailure {
  return new CommandFailure({ code: "usage", message, ...omitUndefined({ next }) });
}
