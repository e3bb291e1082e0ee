import assert from "node:assert/strict";
import { test } from "node:test";

import { forwardSubject, replySubject, subjectDirection } from "../app/mail/subject.js";

test("a reply has one prefix, whichever language the last one had", () => {
  for (const [subject, reply] of [
    ["AW: Angebot", "Re: Angebot"],
    ["RE : Devis", "Re: Devis"],
    ["RE\u00a0: Re: aw: Re[2]: Devis", "Re: Devis"],
    ["SV: Offert", "Re: Offert"],
    ["回复：报价", "Re: 报价"],
    ["R: Preventivo", "R: Preventivo"],
    ["WG: Angebot", "Re: WG: Angebot"],
    ["Review: AW: plan", "Re: Review: AW: plan"],
    ["", "Re:"],
  ]) {
    assert.equal(replySubject(subject), reply);
  }
});

test("so has a forward", () => {
  assert.deepEqual(["WG: Angebot", "TR : FW: Devis", "Re: Plan", "Trip"].map(forwardSubject),
    ["Fwd: Angebot", "Fwd: Devis", "Fwd: Re: Plan", "Fwd: Trip"]);
});

test("prefixes and tags do not decide the direction of a subject", () => {
  for (const subject of ["Re: موعد Zoom غداً", "[staff] AW: Fwd: 2 שלום", "שלום Bob", "[שלום]"]) {
    assert.equal(subjectDirection(subject), "rtl", subject);
  }
  for (const subject of ["Re: Meeting موعد", "رد: Meeting", "Re:", "", null]) {
    assert.equal(subjectDirection(subject), "ltr", subject);
  }
});
