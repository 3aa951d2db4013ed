/** Writes strings, lists and maps as YAML that means the same in YAML 1.1 and 1.2. */
import { Document, isPair, isScalar, isSeq, visit } from "yaml";
import { escapeOf, withEscapes } from "./decoding.ts";
import { controlCharPattern } from "../../model/sanitize.ts";
import type { Written } from "../schemas/text-schemas.ts";

/** Maximum length of a list of strings that is written on one line. */
const flowLengthMax = 60;

/**
 * Unquoted scalars that some parser reads as non-strings: YAML 1.1 types (yaml.org/type), the 1.2 core schema
 * and Ruby symbols. The patterns are deliberately broad, because extra quotes are harmless.
 */
const otherThanText: readonly RegExp[] = [
  /^(|~|null|true|false|y|n|yes|no|on|off|=|<<)$/i,
  /^[-+]?\.(inf|nan)$/i,
  // Numbers, including base 60 such as `22:22`.
  /^([-+.\d]|e[-+\d])[-+.,:\d_e]*$/i,
  /^[-+]?0_*[box][\da-f_]*$/i,
  /^\d{4}-\d\d?-\d\d?/,
  /^:/,
];

/** Integers and booleans that all parsers read the same way. */
const plainScalarPattern = /^(0|[1-9]\d{0,14}|true|false)$/;

/** The two Unicode noncharacters that YAML accepts only as escapes. */
const noCharacters = /[\ufffe\uffff]/g;

/**
 * Formats a value as YAML. `isUnquoted` returns whether the field `key` under the parent `around` is a number
 * or boolean, to be left unquoted.
 */
export function yamlText(value: Written, isUnquoted: (key: string, around: string) => boolean): string {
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
      if (place === "value" && plainScalarPattern.test(text) && isUnquoted(key, around)) return;
      const parent = path.at(-1);
      // YAML 1.1 treats `:` and `?` as syntax inside a flow sequence.
      const isStructure = isSeq(parent) && parent.flow === true && /[:?]/.test(text);
      if (place !== "key" && isLines(text)) node.type = "BLOCK_LITERAL";
      else if (isStructure || hasInvisible(text) || otherThanText.some((pattern) => pattern.test(text)))
        node.type = "QUOTE_DOUBLE";
    },
  });
  const text = document.toString({
    lineWidth: 0,
    flowCollectionPadding: false,
    // A multi-line quoted string would lose its trailing spaces.
    doubleQuotedMinMultiLineLength: Number.MAX_SAFE_INTEGER,
  });
  return withEscapes(text).replace(noCharacters, escapeOf);
}

function hasInvisible(text: string): boolean {
  return text.search(controlCharPattern) >= 0 || text.search(noCharacters) >= 0;
}

/**
 * Returns whether the text can be a block scalar, as most configuration files can. Invisible characters rule
 * that out, and so does a leading tab, which libyaml reads as indentation.
 */
function isLines(text: string): boolean {
  return text.includes("\n") && /^[ \n]*\S/.test(text) && !hasInvisible(text.replaceAll(/[\n\t]/g, ""));
}
