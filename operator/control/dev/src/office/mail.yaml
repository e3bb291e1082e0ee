# The mail of the sample office. Entries with minutesAgo are imported, and the others are submitted.
- id: lunch
  from: carol
  to: [alice]
  minutesAgo: 5900
  flags: ['\Seen', '\Answered']
  subject: Lunch this week?
  text: |
    The soup place around the corner has reopened. Shall we try it?
- id: lunch-2
  references: [lunch]
  from: alice
  to: [carol]
  minutesAgo: 5860
  flags: ['\Seen']
  subject: "Re: Lunch this week?"
  text: |
    Gladly. I will pick you up at half past twelve.
- id: budget
  from: bob
  to: [alice]
  minutesAgo: 2950
  flags: ['\Seen', '\Flagged']
  subject: Budget for next quarter
  attachment: Budget
  text: |
    Hello Alice,

    The draft is attached. The move takes most of it, so the new coffee machine has to wait.

    Bob
- id: move
  from: carol
  to: [alice, bob]
  minutesAgo: 1560
  flags: ['\Seen']
  subject: "Office move: who sits where?"
  text: |
    The third floor is ours from next month. Tell me what you need, and I will draw a plan.
- id: move-2
  references: [move]
  from: bob
  to: [alice, carol]
  minutesAgo: 1490
  flags: ['\Seen', '\Answered']
  subject: "Re: Office move: who sits where?"
  text: |
    A quiet corner for support calls, please, far from the kitchen.
- id: move-3
  references: [move, move-2]
  from: alice
  to: [bob, carol]
  minutesAgo: 1400
  flags: ['\Seen']
  subject: "Re: Office move: who sits where?"
  text: |
    Any desk by a window suits me. Could we see the plan before it is final?
- id: move-4
  references: [move, move-2, move-3]
  from: carol
  to: [alice, bob]
  minutesAgo: 45
  subject: "Re: Office move: who sits where?"
  attachment: FloorPlan
  text: |
    Hello both,

    Here is the plan. Alice gets the window, and Bob the quiet corner.

    We pack on Thursday, work from home on Friday, and meet for breakfast upstairs on Monday.

    Carol
- id: tour
  from: bob
  to: [alice]
  minutesAgo: 10
  subject: Things to try in this sample office
  text: |
    Hello Alice,

    Carol, you and I are invented, and so is all our mail. Nothing that you send leaves this machine.

    - Search for "skylight". The word is only in Carol's PDF.
    - Answer my invitation, and find the meeting under Calendar.
    - Approve my post to news@example.org: reply "approve" to its notice.
    - Answer Carol's ticket in the console.
    - Run the drill command from your terminal. It kills a node while mail arrives; keep reading meanwhile.

    Bob
- id: plants
  from: carol
  to: [team]
  subject: Who takes the plants?
  text: |
    The movers will not carry plants. Can each of us take one home for the weekend?
- id: meeting
  from: bob
  to: [alice, carol]
  subject: "Invitation: Plan the move"
  attachment: Meeting
  text: |
    Let us go through the floor plan and the budget.
- id: party
  from: bob
  to: [news]
  subject: Housewarming party on the third floor
  text: |
    Everybody is invited on the first Friday after the move. Bring a chair.
- id: phone
  from: carol
  to: [support]
  subject: How do I get my mail on my new phone?
  text: |
    I have a new phone. Which settings does its mail app need?
