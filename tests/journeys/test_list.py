"""A mailing list distributes posts to those who are its members at the time."""

import mail
from dev import people
from journey import ALICE, BOB, CAROL, Journey, resource, wait_for

TEAM = "team@example.org"


def team(*members):
    members = [{"address": ALICE, "role": "Owner"}, *({"address": address} for address in members)]
    return resource("MailingList", "team", address=TEAM, members=members, subjectPrefix="[team]", archive="Members")


def members(cluster):
    return {member["address"] for member in cluster.command("list", "members", TEAM)}


class MailingList(Journey):
    def test_a_new_member_takes_over_from_an_old_one_and_finds_earlier_posts_in_the_archive(self):
        cluster = self.start({"people.yaml": people(["alice", "bob", "carol"]), "team.yaml": team(BOB)})

        cluster.submit(mail.message(BOB, TEAM, "handover", token="handover"))
        for address in [ALICE, BOB]:
            self.assertEqual(cluster.wait_for_message(address, "[team] handover")["List-Id"], "<team.example.org>")

        # Carol is not a member yet, so her post waits for the owner.
        cluster.submit(mail.message(CAROL, TEAM, "introduction", token="introduction"))
        [held] = wait_for(lambda: cluster.command("list", "held", TEAM), "a held post")
        self.assertEqual(cluster.subjects(BOB), ["[team] handover"])
        cluster.command("list", "approve", TEAM, held["id"])
        cluster.wait_for_message(BOB, "[team] introduction")

        cluster.write("team.yaml", team(CAROL))
        wait_for(lambda: members(cluster) == {ALICE, CAROL}, "the new members")
        cluster.submit(mail.message(CAROL, TEAM, "plans", token="plans"))
        for address in [ALICE, CAROL]:
            cluster.wait_for_message(address, "[team] plans")
        cluster.wait_for_empty_queue()
        self.assertEqual(cluster.subjects(BOB), ["[team] handover", "[team] introduction"])
        self.assertEqual([subject for subject in cluster.subjects(CAROL) if "[team]" in subject], ["[team] plans"])

        with cluster.login(CAROL) as client:
            wait_for(lambda: "plans" in mail.tokens(client, f'"#lists/{TEAM}"'), "the last post in the archive")
            self.assertEqual(mail.tokens(client, f'"#lists/{TEAM}"'), {"handover": 1, "introduction": 1, "plans": 1})
