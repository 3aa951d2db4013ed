/** Texts, lists and maps as YAML in which readers of YAML 1.1 and 1.2 find the same values. */
import { Document, isPair, isScalar, isSeq, visit } from "yaml";
import { escapeOf, withEscapes } from "./plain-text.ts";
import { unseenPattern } from "../model/unseen.ts";
import type { Written } from "./schemas/text-schemas.ts";

/** Longest list of texts that stands on one line. */
const flowLengthMax = 60;

/**
 * What some reader takes for no text when it has no quotes: the types of YAML 1.1 (yaml.org/type), the core schema of 1.2, and
 * Ruby's symbols. The patterns are wider than any of these, for quotes do no harm.
 */
const otherThanText: readonly RegExp[] = [
  /^(|~|null|true|false|y|n|yes|no|on|off|=|<<)$/i,
  /^[-+]?\.(inf|nan)$/i,
  // Numbers, also in base 60 as `22:22`.
  /^([-+.\d]|e[-+\d])[-+.,:\d_e]*$/i,
  /^[-+]?0_*[box][\da-f_]*$/i,
  /^\d{4}-\d\d?-\d\d?/,
  /^:/,
];

/** What all readers take for the same number, or for true or false. */
const counted = /^(0|[1-9]\d{0,14}|true|false)$/;

/** Unicode's two that are no characters, which YAML takes as escapes only. */
const noCharacters = /[\ufffe\uffff]/g;

/** `isCounted`: whether the value of a key, in the map of the key around it, is a number or a flag where it looks like one. */
export function yamlText(value: Written, isCounted: (key: string, around: string) => boolean): string {
  const document = new Document(value, { schema: "failsafe", aliasDuplicateObjects: false });
  visit(document, {
    Seq(_key, list) {
      const texts = list.items.map((item) => (isScalar(item) ? String(item.value) : "\n"));
      list.flow = texts.every((text) => !text.includes("\n")) && texts.join(", ").length <= flowLengthMax;
    },
    Scalar(place, node, path) {
      const text = String(node.value);
      const [around = "", key = ""] = [path.at(-3), path.at(-1)].map((one) =>
        isPair(one) ? String(one.key) : "",
      );
      if (place === "value" && counted.test(text) && isCounted(key, around)) return;
      const parent = path.at(-1);
      // Between brackets YAML 1.1 takes these two for structure.
      const isStructure = isSeq(parent) && parent.flow === true && /[:?]/.test(text);
      if (place !== "key" && isLines(text)) node.type = "BLOCK_LITERAL";
      else if (isStructure || hasUnseen(text) || otherThanText.some((pattern) => pattern.test(text)))
        node.type = "QUOTE_DOUBLE";
    },
  });
  const text = document.toString({
    lineWidth: 0,
    flowCollectionPadding: false,
    // On several lines it would lose spaces at their ends.
    doubleQuotedMinMultiLineLength: Number.MAX_SAFE_INTEGER,
  });
  return withEscapes(text).replace(noCharacters, escapeOf);
}

function hasUnseen(text: string): boolean {
  return text.search(unseenPattern) >= 0 || text.search(noCharacters) >= 0;
}

/** What an editor shows as it is, such as most configuration files. Before the first word, libyaml takes a tab for indentation. */
function isLines(text: string): boolean {
  return text.includes("\n") && /^[ \n]*\S/.test(text) && !hasUnseen(text.replaceAll(/[\n\t]/g, ""));
}
