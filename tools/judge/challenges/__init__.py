"""The challenges of `kit.py grade`: grading.py plays one of scenarios.py, and checks rules.py."""
