import assert from "node:assert/strict";
import { test } from "node:test";

import { attachmentMention } from "../app/compose/mentions.js";

test("an attachment is announced in any of webmail's languages", () => {
  for (const [text, word] of [
    ["The plan is ATTACHED.", "ATTACHED"],
    ["> Send it\nAnbei der Plan", "Anbei"],
    ["siehe Anha\u0308nge", "Anhänge"],
    ["Te adjunto el plan", "adjunto"],
    ["Voir la pièce\njointe", "pièce jointe"],
    ["(ci-joint)", "ci-joint"],
    ["In allegato il piano", "allegato"],
    ["Zie de bijlage", "bijlage"],
    ["Anexei o plano", "Anexei"],
    ["資料を添付します", "添付"],
  ]) {
    assert.equal(attachmentMention("Plan", text), word, text);
  }
  assert.equal(attachmentMention("Plan attached", ""), "attached");
});

test("only the user's own words count", () => {
  for (const text of [
    "Thanks\n> The plan is attached",
    "Thanks\n-- \nAttachments are confidential",
    "See\n---------- Forwarded message ----------\nAnbei der Plan",
    "https://example.org/attachment/1 attachments@example.org",
    "In diesem Zusammenhang, l’attaché de presse",
  ]) {
    assert.equal(attachmentMention("Re: Plan attached", text), undefined, text);
  }
});
