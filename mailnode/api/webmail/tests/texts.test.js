import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";

import { ENGLISH, LANGUAGES, t } from "../app/texts/index.js";

const TRANSLATED = Object.keys(LANGUAGES).filter((language) => language !== "en");
const placeholders = (text) => [...new Set(text.match(/\{[^}]*\}?/g))].sort();

/** What is wrong with a translation, one line for each text. */
function problems(language, texts) {
  const rules = new Intl.PluralRules(language);
  // The form for millions, which some languages have, may be left to `other`.
  const needed = new Set(["other", ...Array.from({ length: 1001 }, (_, count) => rules.select(count))]);
  const found = Object.keys(texts).filter((key) => !(key in ENGLISH)).map((key) => `${key}: is not in use`);
  for (const [key, english] of Object.entries(ENGLISH)) {
    const forms = typeof texts[key] === "string" ? { other: texts[key] } : texts[key];
    if (!forms?.other) found.push(`${key}: is missing`);
    // A plain string is worded to suit every number.
    else if (typeof texts[key] !== "string") {
      found.push(...[...needed].filter((form) => !forms[form]).map((form) => `${key}: lacks the form ${form}`));
    }
    for (const [form, text] of Object.entries(forms ?? {})) {
      if (!rules.resolvedOptions().pluralCategories.includes(form)) found.push(`${key}: ${form} is no plural form`);
      // A word may stand for the number one.
      const names = (each) => placeholders(each).filter((name) => form !== "one" || name !== "{count}").join(" ");
      const wanted = names(english.other ?? english);
      if (names(text) !== wanted) found.push(`${key}: needs the placeholders ${wanted}`);
    }
  }
  return found;
}

test("each language has a file, and each file a language", () => {
  const files = readdirSync(new URL("../app/texts", import.meta.url)).filter((name) => /^[a-z]{2,3}\.js$/.test(name));
  assert.deepEqual(files.sort(), TRANSLATED.map((language) => `${language}.js`).sort());
});

for (const language of Object.keys(LANGUAGES)) {
  test(`${language} has every text, with its placeholders and plural forms`, async () => {
    const texts = language === "en" ? ENGLISH : (await import(`../app/texts/${language}.js`)).default;
    assert.deepEqual(problems(language, texts), []);
  });
}

test("the check names what is wrong", () => {
  const wrong = {
    ...ENGLISH, old: "Old", "app.title": undefined, "folder.empty": "Empty {nome}",
    "list.messages": { other: "{count} messages", few: "{count} messages" },
  };
  assert.deepEqual(problems("en", wrong), [
    "old: is not in use",
    "app.title: is missing",
    "folder.empty: needs the placeholders {name}",
    "list.messages: lacks the form one",
    "list.messages: few is no plural form",
  ]);
});

test("a right-to-left value does not reorder the sentence around it", () => {
  assert.equal(t("folder.empty", { name: "ארכיון 2" }), "Empty \u2068ארכיון 2\u2069");
  assert.equal(t("folder.empty", { name: "a\u202eb" }), "Empty \u2068a\u202eb\u2069");
  assert.equal(t("folder.empty", { name: "Büro" }), "Empty Büro");
});
